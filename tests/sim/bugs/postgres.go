package bugs

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
	"stolon/internal/store"
	"stolon/tests/sim/world"
)

const syncNames = "synchronous_standby_names"

// wrapInstance wraps the instance of each keeper.
func wrapInstance(wrap func(world.Instance) world.Instance) Injection {
	return func(p *world.Process, deps *world.Dependencies) {
		if p.Kind == world.Keeper {
			deps.Instance = wrap(deps.Instance)
		}
	}
}

// editSamples changes what a keeper learns about its instance.
func editSamples(edit func(*postgresql.Sample)) Injection {
	return wrapInstance(func(i world.Instance) world.Instance { return editedSamples{i, edit} })
}

type editedSamples struct {
	world.Instance
	edit func(*postgresql.Sample)
}

func (i editedSamples) Sample(ctx context.Context) (postgresql.Sample, error) {
	sample, err := i.Instance.Sample(ctx)
	if err == nil {
		i.edit(&sample)
	}
	return sample, err
}

// claimFlushed makes a standby count as in sync as soon as PostgreSQL calls it synchronous.
func claimFlushed(sample *postgresql.Sample) {
	for i := range sample.Standbys {
		sample.Standbys[i].Sent, sample.Standbys[i].Flush = 1<<60, 1<<60
	}
}

// claimReplayed counts all received WAL as replayed, even if it ends within a record.
func claimReplayed(sample *postgresql.Sample) {
	if sample.Replayed != 0 {
		sample.Replayed = sample.Position
	}
}

// editedConfig changes the configuration that a keeper writes.
type editedConfig struct {
	world.Instance
	edit func(conf.Config) conf.Config
}

func (i editedConfig) Start(ctx context.Context, config conf.Config, firstStart bool) error {
	return i.Instance.Start(ctx, i.edit(config), firstStart)
}

func (i editedConfig) Reload(ctx context.Context, config conf.Config) error {
	return i.Instance.Reload(ctx, i.edit(config))
}

// admitUsers lets clients read, after a crash, what no standby has confirmed.
var admitUsers = wrapInstance(func(i world.Instance) world.Instance {
	return editedConfig{i, func(config conf.Config) conf.Config {
		config.HBA = append(slices.Clone(config.HBA), "host all all 0.0.0.0/0 md5")
		return config
	}}
})

// omitReadLease lets a master answer without a confirmation.
var omitReadLease = wrapInstance(func(i world.Instance) world.Instance {
	return editedConfig{i, func(config conf.Config) conf.Config {
		config.Parameters = maps.Clone(config.Parameters)
		delete(config.Parameters, conf.ReadLease)
		return config
	}}
})

// omitPlaceholder leaves the placeholder standby out of the matching configurations, while the
// keeper believes that it is there.
func omitPlaceholder(matches func(conf.Config) bool) Injection {
	return wrapInstance(func(i world.Instance) world.Instance {
		omitted := new(atomic.Bool)
		return placeholderShown{omitted: omitted, Instance: editedConfig{i, func(config conf.Config) conf.Config {
			omitted.Store(matches(config) && config.Parameters[syncNames] == conf.FakeStandby)
			if omitted.Load() {
				config.Parameters = maps.Clone(config.Parameters)
				config.Parameters[syncNames] = ""
			}
			return config
		}}}
	})
}

type placeholderShown struct {
	world.Instance
	omitted *atomic.Bool
}

func (i placeholderShown) shown(names string) string {
	if names == "" && i.omitted.Load() {
		return conf.FakeStandby
	}
	return names
}

func (i placeholderShown) Show(ctx context.Context, name string) (string, error) {
	value, err := i.Instance.Show(ctx, name)
	if name == syncNames {
		value = i.shown(value)
	}
	return value, err
}

func (i placeholderShown) Sample(ctx context.Context) (postgresql.Sample, error) {
	sample, err := i.Instance.Sample(ctx)
	sample.SyncNames = i.shown(sample.SyncNames)
	return sample, err
}

// assumeWaitingCommit makes each test commit seem to prove that a list of synchronous standbys is in force.
var assumeWaitingCommit = wrapInstance(func(i world.Instance) world.Instance { return provingCommits{i} })

type provingCommits struct{ world.Instance }

func (provingCommits) CommitIgnoresStandbys(context.Context) (bool, error) { return true, nil }
func (provingCommits) CommitAwaitsStandby(context.Context) (bool, error)   { return true, nil }

// limitCheckpoints makes the keeper prove each list by checkpoints, and skips all but that many after each reload.
func limitCheckpoints(limit int64) Injection {
	return wrapInstance(func(i world.Instance) world.Instance { return &fewerCheckpoints{Instance: i, limit: limit} })
}

type fewerCheckpoints struct {
	world.Instance
	limit int64
	count atomic.Int64
}

func (i *fewerCheckpoints) Reload(ctx context.Context, config conf.Config) error {
	i.count.Store(0)
	return i.Instance.Reload(ctx, config)
}

func (*fewerCheckpoints) CommitIgnoresStandbys(context.Context) (bool, error) { return false, nil }

func (i *fewerCheckpoints) Checkpoint(ctx context.Context, unlogged bool) error {
	if i.count.Add(1) > i.limit {
		return nil
	}
	return i.Instance.Checkpoint(ctx, unlogged)
}

// hideAsideCommits makes each data directory that was set aside seem to have no commits of its own.
var hideAsideCommits = wrapInstance(func(i world.Instance) world.Instance { return emptyAsides{i} })

type emptyAsides struct{ world.Instance }

func (i emptyAsides) Asides(ctx context.Context) ([]postgresql.Aside, error) {
	asides, err := i.Instance.Asides(ctx)
	for n, aside := range asides {
		var note map[string]any
		if json.Unmarshal([]byte(aside.Note), &note) == nil {
			note["position"], note["exact"] = 0, true
			asides[n].Note = string(store.Encode(note))
		}
	}
	return asides, err
}

// assumeWALComplete makes a data directory seem to have any WAL that it is asked for.
var assumeWALComplete = wrapInstance(func(i world.Instance) world.Instance { return completeWAL{i} })

type completeWAL struct{ world.Instance }

func (completeWAL) HasWALUpTo(context.Context, wal.LSN) (bool, error) { return true, nil }

// alwaysAccepting seems to accept new connections.
type alwaysAccepting struct{ world.Instance }

func (alwaysAccepting) ProbeConnection(context.Context) error { return nil }
func (alwaysAccepting) CheckLogin(context.Context) error      { return nil }

// plainShutdown uses an ordinary fast shutdown for a switchover, which waits for all standbys.
type plainShutdown struct{ world.Instance }

func (i plainShutdown) StopForSwitchover(ctx context.Context, _ string) (wal.LSN, error) {
	start := time.Now()
	err := i.Stop(ctx, postgresql.Fast)
	if err == nil && time.Since(start) >= postgresql.SenderShutdownTimeout {
		err = world.Sleep(ctx, time.Minute) // pg_ctl would not have terminated the WAL senders
	}
	if err != nil {
		return 0, err
	}
	dir, err := i.Inspect(ctx)
	return dir.Checkpoint, err
}

// editPeers changes what an elected standby learns about the others.
func editPeers(edit func(*postgresql.PeerState)) Injection {
	return wrapInstance(func(i world.Instance) world.Instance { return editedPeers{i, edit} })
}

type editedPeers struct {
	world.Instance
	edit func(*postgresql.PeerState)
}

func (i editedPeers) InspectPeer(ctx context.Context, peer postgresql.Source) (postgresql.PeerState, error) {
	state, err := i.Instance.InspectPeer(ctx, peer)
	i.edit(&state)
	return state, err
}

// alwaysPrefix considers the WAL of any peer a continuation of its own.
type alwaysPrefix struct{ world.Instance }

func (i alwaysPrefix) IsPrefixOf(ctx context.Context, peer postgresql.Source, own postgresql.Sample) (bool, error) {
	_, err := i.Instance.IsPrefixOf(ctx, peer, own)
	return true, err
}
