package archive

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/log"
	"stolon/internal/mono"
)

// refusingBacklog is a backlog of which the archive refuses one file.
type refusingBacklog struct {
	Backlog
	names   []string
	refused string
}

func (b *refusingBacklog) List(string) ([]string, error) { return slices.Clone(b.names), nil }

func (b *refusingBacklog) Archive(_ context.Context, _, name, _ string) error {
	if name == b.refused {
		return errors.New("refused")
	}
	b.names = slices.DeleteFunc(b.names, func(other string) bool { return other == name })
	return nil
}

func TestFailureIsReportedUntilItsFileIsArchived(t *testing.T) {
	parameters := map[string]string{"archive_mode": "on", "archive_command": "archive %p"}
	cd := cluster.New("c", &cluster.Spec{PGParameters: parameters}, time.Time{})
	backlog := &refusingBacklog{names: []string{"1", "2"}, refused: "1"}
	a := New(Options{
		Transitions: log.NewTransitions(zap.NewNop(), func() mono.Time { return 0 }),
		Backlog:     backlog,
		Data:        func() *cluster.ClusterData { return cd },
		Changed:     mono.NewSignal(),
	})

	for _, want := range []cluster.ArchiveStatus{{Backlog: 1, Failure: "refused"}, {}} {
		err := a.drain(t.Context())
		if got := a.Status(); got != want {
			t.Errorf("status = %+v after the error %v, want %+v", got, err, want)
		}
		backlog.refused = ""
	}
}
