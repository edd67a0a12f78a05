package log

import (
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"stolon/internal/event"
)

// Event logs e with its severity and text. If 0.17 logs several lines for it,
// all but the last are logged at info level, with the subject as their only fields.
func Event(logger *zap.Logger, e event.Event) {
	level := eventLevel(e.Severity())
	if !logger.Core().Enabled(level) {
		return
	}
	logger = logger.WithOptions(zap.AddCallerSkip(1))

	var fields []zap.Field
	add := func(name, value string) {
		if value != "" {
			fields = append(fields, zap.String(name, value))
		}
	}
	add("db", e.DB)
	add("keeper", e.Keeper)
	add("proxy", e.Proxy)

	lines := e.LogLines()
	last := len(lines) - 1
	for _, line := range lines[:last] {
		logger.Info(line, fields...)
	}

	add("why", event.WithRemedy(e.Explanation(), e.Actions()))
	logger.Log(level, lines[last], fields...)
}

func eventLevel(severity event.Severity) zapcore.Level {
	switch severity {
	case event.Debug:
		return zap.DebugLevel
	case event.Info, event.Note:
		return zap.InfoLevel
	case event.Warning:
		return zap.WarnLevel
	}
	return zap.ErrorLevel
}
