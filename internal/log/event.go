package log

import (
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"stolon/internal/event"
)

// Event logs e with the severity and the text from the catalog. If 0.17 logs several lines for it,
// all but the last are logged at info level, with the subject as their only fields.
func Event(logger *zap.Logger, e event.Event, extra ...zap.Field) {
	level := EventLevel(e.Code)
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

	lines := e.Code.LogLines()
	last := len(lines) - 1
	for _, line := range lines[:last] {
		logger.Info(line, fields...)
	}

	add("why", event.WithRemedy(e.Explanation(), e.Actions()))
	for name, value := range e.Fields() {
		fields = append(fields, zap.Any(name, value))
	}
	logger.Log(level, lines[last], append(fields, extra...)...)
}

// EventLevel returns the level at which events with the code are logged.
func EventLevel(code event.Code) zapcore.Level {
	switch code.Severity() {
	case event.Debug:
		return zap.DebugLevel
	case event.Info, event.Note:
		return zap.InfoLevel
	case event.Warning:
		return zap.WarnLevel
	}
	return zap.ErrorLevel
}
