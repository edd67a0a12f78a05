package daemon

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.uber.org/zap"
)

// argsKey is the context key of a command's unparsed arguments.
type argsKey struct{}

// prefixAnnotation is the annotation of a root command that has the prefix of its environment variables.
const prefixAnnotation = "envPrefix"

// PrepareCommand configures a root command to behave like those of 0.17. prefix is that of its
// environment variables.
func PrepareCommand(cmd *cobra.Command, prefix string, args []string, stdout, stderr io.Writer) {
	cmd.Long = fmt.Sprintf("%s\n\nEach flag can be set in the environment too: --store-backend by %s.",
		cmd.Short, EnvName(prefix, "store-backend"))
	cmd.Annotations = map[string]string{prefixAnnotation: prefix}
	cmd.SilenceUsage = true
	cmd.SilenceErrors = true
	cmd.CompletionOptions.DisableDefaultCmd = true

	cmd.SetArgs(append([]string{}, args...)) // with nil, cobra would use os.Args
	cmd.SetContext(context.WithValue(context.Background(), argsKey{}, args))
	cmd.SetOut(stdout)
	cmd.SetErr(stderr)
	cmd.Flags().SetOutput(stderr) // for deprecation notices
	AddVersion(cmd)

	printUsage := cmd.UsageFunc()
	cmd.SetUsageFunc(func(c *cobra.Command) error {
		c.LocalFlags().VisitAll(hideBoolValues)
		c.InheritedFlags().VisitAll(hideBoolValues)
		return printUsage(c)
	})
}

// hideBoolValues makes pflag print "--yes" instead of "--yes[=true|false]", which it does for a value that has the
// method IsBoolFlag.
func hideBoolValues(flag *pflag.Flag) {
	if flag.Value.Type() == "bool" {
		flag.Value = struct{ pflag.Value }{flag.Value}
	}
}

// AddVersion adds --version to a command, without cobra's shorthand -v.
func AddVersion(cmd *cobra.Command) {
	cmd.Version = Version()
	cmd.Flags().Bool("version", false, "print the version")
}

// warnAboutUnknownVariables logs the names of the command's UnknownVariables in one line.
func warnAboutUnknownVariables(log *zap.Logger, cmd *cobra.Command, environ []string) {
	root := cmd.Root()
	if names := UnknownVariables(root.PersistentFlags(), root.Annotations[prefixAnnotation], environ); len(names) > 0 {
		log.Warn("unknown environment variables are ignored; --help lists the settings", zap.Strings("variables", names))
	}
}

// warnAboutPositionalArgs logs each argument that belongs to no flag. The daemons ignore them, as
// in 0.17, but "--register-master false" then means the opposite of what the user intended.
func warnAboutPositionalArgs(log *zap.Logger, cmd *cobra.Command) {
	unparsed, _ := cmd.Context().Value(argsKey{}).([]string)
	for _, arg := range cmd.Flags().Args() {
		// As in "--pg-su-password= secret".
		fields := []zap.Field{zap.String("argument", "not shown, it may be a secret")}

		if _, err := strconv.ParseBool(arg); err == nil {
			fields = []zap.Field{zap.String("argument", arg)}
			var flag string
			if flag, unparsed = boolFlagBefore(cmd, unparsed, arg); flag != "" {
				fields = append(fields, zap.String("writeInstead", flag+"="+arg))
			}
		}
		log.Warn("argument ignored, it belongs to no flag", fields...)
	}
}

// boolFlagBefore returns the first boolean flag in args that is directly followed by value, and
// the arguments after the two. If there is none, it returns "" and args.
func boolFlagBefore(cmd *cobra.Command, args []string, value string) (flag string, rest []string) {
	for i := 1; i < len(args); i++ {
		name, isLong := strings.CutPrefix(args[i-1], "--")
		if !isLong || args[i] != value {
			continue
		}
		if f := cmd.Flag(name); f != nil && f.Value.Type() == "bool" {
			return args[i-1], args[i+1:]
		}
	}
	return "", args
}
