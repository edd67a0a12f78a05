package log

import (
	"sync"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"stolon/internal/mono"
)

// Transitions logs changes of state, with one Condition per topic. It is safe for concurrent use.
type Transitions struct {
	Logger *zap.Logger
	Clock  mono.Clock

	mu     sync.Mutex
	topics map[string]Condition
}

// NewTransitions returns a Transitions in which every topic is in the healthy state "".
func NewTransitions(log *zap.Logger, clock mono.Clock) *Transitions {
	return &Transitions{Logger: log, Clock: clock, topics: map[string]Condition{}}
}

// LogTransition logs msg if the topic's state has changed, and repeats it at growing intervals while
// the state persists. The healthy state "" is logged only on recovery. An empty msg is never logged.
func (t *Transitions) LogTransition(topic, state string, level zapcore.Level, msg string, fields ...zap.Field) {
	t.mu.Lock()
	c := t.topics[topic]
	due := c.Due(state, t.Clock())
	t.topics[topic] = c
	t.mu.Unlock()

	if due && msg != "" {
		t.Logger.Log(level, msg, fields...)
	}
}
