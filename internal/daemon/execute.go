package daemon

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// Execute runs a daemon's root command with flags from the environment and from args, and returns
// the exit status. An error is logged as one fatal line.
func Execute(
	cmd *cobra.Command, envPrefix string, args []string, getenv func(string) string, stdout, stderr io.Writer,
) int {
	out := openLog(stderr)
	defer out.Close()

	cmd.Args = cobra.ArbitraryArgs // ignored with a warning; 0.17 ignores them too
	PrepareCommand(cmd, envPrefix, args, stdout, out)
	cmd.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		fmt.Fprintf(out, "Error: %v\nRun '%s --help' for usage.\n", err, c.CommandPath())
		return err
	})

	err := FlagsFromEnv(cmd.PersistentFlags(), envPrefix, getenv)
	if err == nil {
		err = cmd.Execute()
	}
	if err == nil {
		return 0
	}

	newLogger(cmd, out, zap.InfoLevel, false).WithOptions(zap.WithFatalHook(noExit{})).Fatal(withRemedy(err).Error())
	return 1
}

// noExit keeps zap from exiting after a fatal line.
type noExit struct{}

func (noExit) OnWrite(*zapcore.CheckedEntry, []zapcore.Field) {}
