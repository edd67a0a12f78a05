package sim

import (
	"context"
	"maps"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/wal"
	"stolon/internal/store"
)

func init() { maps.Copy(plants, kindPlants) }

// among plays kinds of fault in a profile.
func among(profile string, kinds ...string) func(*plan) {
	return func(p *plan) {
		p.profile = profile
		for _, name := range kinds {
			p.add(name)
		}
	}
}

// kindPlants are the bugs that only the kinds of fault of kinds_test.go show.
var kindPlants = map[string]plant{

	// S4, V1: the promise of a proxy of 0.17 is taken for one of ours. Its check
	// reads before the cut and publishes after it, and its time counts from the end.
	"0.17's promise counts as ours": {
		caught: []string{"I1", "I5"},
		plan:   among("slow proxies", oldProxies),
		store:  ofProxyInfos(asOurs),
	},

	// The same of a proxy that replaced one of ours.
	"a proxy counts as what it was before": {
		caught: []string{"I1", "I5"},
		plan:   among("slow proxies", mixedVersions),
		store:  ofProxyInfos(asOurs),
	},

	// Each proxy's promise is taken for one of 3 s, as it is without this kind (doc/protocol.md S4).
	"every promise lasts as long": {
		caught: []string{"I1", "I5"},
		plan:   among("partitions", anyTimeouts),
		store:  ofProxyInfos(func(info *cluster.ProxyInfo) { info.ProxyTimeout = 3 * time.Second }),
	},

	// Nobody looks whether the data reaches what was seen of it (doc/protocol.md K14).
	"a disk never goes back": {
		caught:   []string{"I3", "I4", "I7", "I11"},
		plan:     func(p *plan) { synchronous(1, 1)(p); among("crashes", disksGoBack)(p) },
		instance: func(_ *proc, i Instance) Instance { return endless{i} },
		store: func(p *proc, b store.Backend) store.Backend {
			highest := map[string]wal.LSN{}
			return ofKeeperInfos(func(info *cluster.KeeperInfo) {
				if st := info.PostgresState; st != nil && st.ReplayPos != 0 {
					highest[st.UID] = max(highest[st.UID], st.ReplayPos)
					st.ReplayPos = highest[st.UID]
				}
			})(p, b)
		},
	},

	// K14, S9: WAL that was received counts as replayed, be it a part of a record.
	"a part of a record counts": {
		caught: []string{"I10"},
		plan:   func(p *plan) { synchronous(1, 1)(p); among("crashes", partialRecords)(p) },
		instance: func(_ *proc, i Instance) Instance {
			return changed{Instance: i, sample: func(s *postgresql.Sample) {
				if s.Replayed != 0 {
					s.Replayed = s.Position
				}
			}}
		},
	},

	// That reads succeed is taken for a store that works (doc/protocol.md S7).
	"a store that refuses writes is not heeded": {
		caught: []string{"I9"},
		plan:   inDoubt("the store takes no writes"),
		store: func(p *proc, b store.Backend) store.Backend {
			if p.kind != "sentinel" {
				return b
			}
			// A key that seems to be written all the time.
			return &forger{Backend: b, edit: func(_ map[string]store.KV, kv store.KV) store.KV { return kv }, add: func(map[string]store.KV) []store.KV {
				return []store.KV{{Key: "sim/c/ext/written", Revision: 1<<40 + int64(time.Since(p.s.start))}}
			}}
		},
	},

	// An instance is healthy as long as one connection to it works (doc/protocol.md K12).
	"new connections are not tried": {
		caught:   []string{"I10"},
		plan:     inDoubt("the postmaster hangs"),
		instance: func(_ *proc, i Instance) Instance { return accepting{i} },
	},

	// A name is looked up once (doc/protocol.md P11).
	"an address belongs to its name for ever": {
		caught: []string{"I5", "I10"},
		plan:   among("crashes", movingNames),
		resolve: func(ask func(context.Context, string) (string, error)) func(context.Context, string) (string, error) {
			known := map[string]string{}
			return func(ctx context.Context, name string) (string, error) {
				if ip, ok := known[name]; ok {
					return ip, nil
				}
				ip, err := ask(ctx, name)
				if err == nil {
					known[name] = ip
				}
				return ip, err
			}
		},
	},
}

// asOurs takes a proxy of 0.17 for one of ours.
func asOurs(info *cluster.ProxyInfo) {
	if info.Features == nil {
		info.Features = []cluster.Feature{cluster.AtomicCheck}
	}
}

// endless has every WAL that it is asked for.
type endless struct{ Instance }

func (endless) HasWALUpTo(context.Context, wal.LSN) (bool, error) { return true, nil }

// accepting answers each new connection, whatever becomes of it.
type accepting struct{ Instance }

func (accepting) ProbeConnection(context.Context) error { return nil }
