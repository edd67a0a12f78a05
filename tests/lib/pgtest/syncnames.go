package pgtest

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// syncConfig is a priority-based synchronous_standby_names: the first n connected standbys in names
// must confirm a commit.
type syncConfig struct {
	n     int
	names []string
}

func parseSyncConfig(text string) syncConfig {
	names, err := conf.ParseSyncNames(text)
	if err != nil || len(names) == 0 {
		return syncConfig{}
	}
	w := syncConfig{n: 1, names: names}
	if head, _, ok := strings.Cut(text, "("); ok {
		words := strings.Fields(head)
		if n, err := strconv.Atoi(words[len(words)-1]); err == nil {
			w.n = n
		}
	}
	return w
}

func (w syncConfig) priority(name string) int { return slices.Index(w.names, name) + 1 }

// selectSenders returns the synchronous and the potential standbys, by priority.
func (w syncConfig) selectSenders(senders []*sender) (sync, potential []*sender) {
	var listed []*sender
	for _, s := range senders {
		if w.priority(s.name) > 0 && s.streaming {
			listed = append(listed, s)
		}
	}
	slices.SortStableFunc(listed, func(a, b *sender) int { return cmp.Compare(w.priority(a.name), w.priority(b.name)) })
	n := min(w.n, len(listed))
	return listed[:n], listed[n:]
}

// confirmed returns the position that all synchronous standbys have flushed.
func (w syncConfig) confirmed(senders []*sender) (wal.LSN, bool) {
	sync, _ := w.selectSenders(senders)
	if w.n == 0 || len(sync) < w.n {
		return 0, false
	}
	low := sync[0].flush
	for _, s := range sync {
		low = min(low, s.flush)
	}
	return low, true
}
