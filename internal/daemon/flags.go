package daemon

import (
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"golang.org/x/term"

	"stolon/internal/log"
)

const logFormatFlag = "log-format"

// Flags holds the flags that every daemon has.
type Flags struct {
	CommonFlags
	// Debug overrides the log level.
	Debug bool

	logColor      bool
	logFormat     string
	webConfigFile string
	healthCheck   healthCheck
}

// Add adds the flags, including the CommonFlags.
func (f *Flags) Add(fs *pflag.FlagSet) {
	f.CommonFlags.Add(fs)
	fs.BoolVar(&f.logColor, "log-color", false, "colour the log levels (default: only on a terminal)")
	fs.StringVar(&f.logFormat, logFormatFlag, "text", "text, or json for one object per line")
	fs.BoolVar(&f.Debug, "debug", false, "the same as --log-level=debug")
	_ = fs.MarkDeprecated("debug", "use --log-level=debug instead") // the flag exists
	fs.StringVar(&f.webConfigFile, "web-config-file", "",
		"file that enables TLS and authentication at --metrics-listen-address, in the format of Prometheus exporters")
	f.healthCheck.addFlag(fs)
}

// logLevel validates the logging flags and returns the level.
func (f *Flags) logLevel(cmd *cobra.Command) (zapcore.Level, error) {
	level := zap.DebugLevel
	if !f.Debug {
		var err error
		if level, err = log.ParseLevel(f.LogLevel); err != nil {
			return 0, fmt.Errorf("%w (--log-level)", err)
		}
	}

	hasFormat := cmd.Flag(logFormatFlag) != nil // "stolonctl register" doesn't
	if hasFormat && f.logFormat != "text" && f.logFormat != "json" {
		return 0, fmt.Errorf("invalid log format: %s; text or json (--%s)", f.logFormat, logFormatFlag)
	}
	return level, nil
}

// useColor reports whether to colour the log: as --log-color says, by default only on a terminal. stderr may be nil.
func (f *Flags) useColor(cmd *cobra.Command, stderr *os.File) bool {
	if stderr == nil || cmd.Flags().Changed("log-color") {
		return f.logColor
	}
	return term.IsTerminal(int(stderr.Fd())) && os.Getenv("NO_COLOR") == ""
}

// newLogger returns a logger in the format that --log-format selects.
func newLogger(cmd *cobra.Command, w io.Writer, level zapcore.Level, color bool) *zap.Logger {
	if f := cmd.Flag(logFormatFlag); f != nil && f.Value.String() == "json" {
		return log.NewJSON(w, level)
	}
	return log.New(w, level, color)
}
