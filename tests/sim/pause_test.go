package sim

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel"
	sentinelplan "stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

func init() {
	some := map[string]int{"mixed": 12, "crashes": 12, "partitions": 12, "ambushes": 12, "slow proxies": 12, "calm": 12}
	faults = append(faults, fault{pauses, some, (*nemesis).pauseCluster})
	doubts = append(doubts, doubt{diesPaused, func(p *plan) bool { return p.old == "" }, func(n *nemesis) {
		undo, _ := n.pauseCluster()
		if undo == nil {
			return
		}
		n.s.instances[n.master().n-1].Kill(true)
		n.s.sleep(n.s.plan.silence() + n.dice.between(2*time.Second, 10*time.Second))
		undo()
	}})
	maps.Copy(plants, map[string]plant{
		// The leading sentinel goes on as ever (doc/protocol.md S18).
		"a pause is not heeded": {
			caught: []string{"S18"},
			plan:   among("crashes", pauses),
			store: func(p *proc, b store.Backend) store.Backend {
				if p.kind != "sentinel" {
					return b
				}
				return &forger{Backend: b, edit: func(_ map[string]store.KV, kv store.KV) store.KV {
					if strings.HasSuffix(kv.Key, "/ext/"+cluster.ExtPause) {
						kv.Value = []byte("null")
					}
					return kv
				}}
			},
		},
		// At the end of a pause a master counts as failed that could not be started
		// during it (doc/protocol.md S18).
		"silence counts through a pause": {
			caught: []string{"I9"},
			plan:   inDoubt(diesPaused),
			store: func(p *proc, b store.Backend) store.Backend {
				if p.kind != "operator" {
					return b
				}
				return judged{b}
			},
		},
	})
}

// diesPaused is the doubt in which the master's keeper may not start its PostgreSQL until
// the end of the pause. It can then, so nobody is elected.
const diesPaused = "postgres dies while the cluster is paused"

// judged writes the cluster data with the master's health as it was read.
type judged struct{ store.Backend }

func (b judged) Commit(ctx context.Context, conds []store.Condition, ops []store.Op) (int64, error) {
	ops = slices.Clone(ops)
	for n, op := range ops {
		was, err := b.Get(ctx, op.Key)
		if strings.HasSuffix(op.Key, "/clusterdata") && err == nil && was != nil {
			ops[n].Value = was.Value
		}
	}
	return b.Backend.Commit(ctx, conds, ops)
}

// operatorStore is the store as stolonctl reaches it, with a plant's changes.
func (s *sim) operatorStore() (st *store.Client, done func()) {
	c := s.server.Client("operator", nil)
	var b store.Backend = c
	if wrap := s.plant.store; wrap != nil {
		b = wrap(&proc{s: s, kind: "operator", name: "operator", id: "operator"}, b)
	}
	return store.NewClient(b, "sim", "c"), func() { _ = c.Close() }
}

// pauseCluster pauses the cluster as stolonctl does, and resumes it later, if the pause is
// not over by itself.
func (n *nemesis) pauseCluster() (func(), time.Duration) {
	s, last := n.s, n.lasting()
	p := cluster.Pause{ID: fmt.Sprintf("%08x", uint32(n.dice.next())), Since: time.Now(), By: "operator"}
	if n.dice.chance(30) && s.plan.profile != "doubts" {
		p.Until = p.Since.Add(last / 2)
	}
	st, done := s.operatorStore()
	defer done()
	refused := errors.New("refused")
	err := st.Pause(s.over, p, func(state *store.State) error {
		if why := sentinelplan.WhyNotPaused(sentinel.View(state), state.Sentinels); why != "" {
			return fmt.Errorf("%w: %s", refused, why)
		}
		return nil
	}, cluster.HistoryEntry{What: event.Paused})
	s.trace("operator: pause %s until %s: %v", p.ID, p.Until.Format(time.TimeOnly), err)
	if errors.Is(err, refused) {
		return nil, 0
	} else if err != nil {
		s.truth.fail("operator: pause: %v", err)
		return nil, 0
	}
	return func() {
		st, done := s.operatorStore()
		defer done()
		was, err := st.Resume(context.Background(), cluster.HistoryEntry{What: event.Resumed})
		s.trace("operator: resume %s: %t", p.ID, was != nil)
		if err != nil {
			s.truth.fail("operator: resume: %v", err)
		}
	}, last
}

// pausing is what the store says of a pause.
type pausing struct {
	id     string            // of the present pause, "" for none
	heeded map[string]string // pauses by the keeper processes that say that they heed them
}

// notePause follows it.
func (t *truth) notePause(ch store.Change) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pausing.heeded == nil {
		t.pausing.heeded = map[string]string{}
	}
	if slices.Contains(ch.Deletes, t.s.keys.ExtKey(cluster.ExtPause)) {
		t.pausing.id = ""
	}
	for _, kv := range ch.Puts {
		var p cluster.Pause
		if kv.Key == t.s.keys.ExtKey(cluster.ExtPause) && json.Unmarshal(kv.Value, &p) == nil {
			t.pausing.id = p.ID
		}
		var info cluster.KeeperInfo
		if strings.Contains(kv.Key, "/keepers/info/") && json.Unmarshal(kv.Value, &info) == nil {
			t.pausing.heeded[info.BootUUID] = info.Paused
		}
	}
}

// mayTouch checks K15: a keeper that says that it heeds the pause neither starts nor stops
// its instance.
func (t *truth) mayTouch(p *proc, what string) {
	t.mu.Lock()
	id, heeded := t.pausing.id, t.pausing.heeded[p.id]
	t.mu.Unlock()
	if id != "" && id == heeded {
		t.fail("K15: %s %s its instance while the cluster is paused, and said that it would not", p.id, what)
	}
}
