// Package log creates the daemons' loggers, in 0.17's format or as JSON, and limits how often a persistent condition is
// logged (Throttle, Condition, Transitions). A Redactor removes secrets from logs and bug reports. Start with New;
// Event logs an entry of the catalog in package event, and an Output keeps a daemon from waiting for its log.
package log

import (
	"fmt"
	"io"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

const mask = "********"

// Secret is a value that must not appear in a log, such as a password. It is printed and
// encoded as asterisks; string(s) returns the value.
type Secret string

// String hides the secret.
func (Secret) String() string { return mask }

// Format hides the secret from every verb of package fmt.
func (Secret) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, mask) }

// MarshalText hides the secret from encoders.
func (Secret) MarshalText() ([]byte, error) { return []byte(mask), nil }

// ParseLevel parses debug, info, warn or error.
func ParseLevel(s string) (zapcore.Level, error) {
	switch s {
	case "debug":
		return zap.DebugLevel, nil
	case "info":
		return zap.InfoLevel, nil
	case "warn":
		return zap.WarnLevel, nil
	case "error":
		return zap.ErrorLevel, nil
	}
	return 0, fmt.Errorf("invalid log level: %s; one of debug, info, warn, error", s)
}

// New returns a logger that writes to w: time in the local zone, level, caller,
// message and a JSON object of the fields, separated by tabs.
func New(w io.Writer, level zapcore.Level, color bool) *zap.Logger {
	c := zapcore.EncoderConfig{
		TimeKey: "ts", LevelKey: "level", CallerKey: "caller", MessageKey: "msg",
		LineEnding:     zapcore.DefaultLineEnding,
		EncodeTime:     zapcore.ISO8601TimeEncoder,
		EncodeLevel:    zapcore.CapitalLevelEncoder,
		EncodeCaller:   zapcore.ShortCallerEncoder,
		EncodeDuration: zapcore.StringDurationEncoder,
	}
	if color {
		c.EncodeLevel = zapcore.CapitalColorLevelEncoder
	}
	return newLogger(w, level, zapcore.NewConsoleEncoder(c))
}

// NewJSON returns a logger that writes one JSON object per line to w, with ts, level, caller,
// msg, and the fields at the same level.
func NewJSON(w io.Writer, level zapcore.Level) *zap.Logger {
	return newLogger(w, level, zapcore.NewJSONEncoder(zapcore.EncoderConfig{
		TimeKey: "ts", LevelKey: "level", CallerKey: "caller", MessageKey: "msg",
		LineEnding:     zapcore.DefaultLineEnding,
		EncodeTime:     zapcore.TimeEncoderOfLayout("2006-01-02T15:04:05.000Z07:00"),
		EncodeLevel:    zapcore.LowercaseLevelEncoder,
		EncodeCaller:   zapcore.ShortCallerEncoder,
		EncodeDuration: zapcore.SecondsDurationEncoder,
	}))
}

func newLogger(w io.Writer, level zapcore.Level, encoder zapcore.Encoder) *zap.Logger {
	return zap.New(zapcore.NewCore(encoder, zapcore.Lock(zapcore.AddSync(w)), level), zap.AddCaller())
}
