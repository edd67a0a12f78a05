package keeper

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/archive"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/credentials"
	"stolon/internal/keeper/lostwal"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/publish"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
	"stolon/internal/keeper/timelines"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
)

// parts is what Keeper and its converger both work with: types that each own a part of what
// the keeper knows and does, and what all loops know together.
type parts struct {
	*log.Transitions
	log       *zap.Logger
	opts      Options
	uid       string
	reader    *clusterview.Reader
	observer  *monitor.Monitor
	publisher *publish.Publisher
	saved     *state.Saved
	passwords *credentials.Manager
	timelines *timelines.Registry
	lostWAL   *lostwal.Detector
	disks     *monitor.Disks
	archiver  *archive.Archiver
	metrics   metrics
	vitals    vitals

	wakeConverge mono.Signal
	news         mono.Signal // there is something to publish

	mu sync.Mutex
	shared
}

// shared is what the goroutines know together; below parts.mu.
type shared struct {
	clusterview.View                // of reader, as it is at the moment
	monitor.Observation             // of observer, likewise
	local               state.State // of saved, likewise
	// Why PostgreSQL isn't tried again yet, and how often it refused.
	failedStarts int
	startError   string // of the last one
	restarted    bool   // the instance that runs was restarted for its parameters
	forked       string // db whose data can't follow the master; "" for none
	startRefused *event.Problem
	failingStep  string            // the step that gives a db its data fails, and why
	refused      reconcile.Refused // never changed, only replaced
	logins       refusedLogins
	certificates string // what is wrong with the server's; "" for nothing
	downtime     string
	stopping     bool
	shutDownAt   wal.LSN          // where the last record of the primary begins that was then shut down
	leaving      bool             // the keeper stops soon, and no commit should wait for its standby
	restarting   bool             // the same for a restart of the instance
	handover     cluster.Handover // what was done for the last switchover
	heeded       string           // ID of the pause that the keeper heeds; "" for none
	results      cluster.Results  // of the operations that this process has executed
	killedAt     time.Duration    // when a drill has killed the instance, which was not started since; 0: it was
	toldLines    []oldLine        // of 0.17, that were true when they were last told
	waiting      string           // what keeps the instance from being what it shall be, for health.go
	waitingSince time.Time        // or since it last went on
	copying      *cluster.BaseBackupProgress
	events       []cluster.HistoryEntry // the last ones; never changed, only replaced
	checkup      *cluster.Checkup       // the last one; nil before the first
	syncedSlots  []string               // see cluster.KeeperInfo; never changed, only replaced
	// cancelStep ends a long step that the cluster data no longer wants: when
	// it isn't stepFor any more.
	cancelStep context.CancelFunc
	stepFor    clusterview.Aim
}

// updateShared changes what the loops share, but for what reader, observer and saved own.
func (p *parts) updateShared(f func(*shared)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.View, p.local, p.Observation = p.reader.View(), p.saved.State(), p.observer.Observation()
	f(&p.shared)
}

// snapshot returns a copy of what the loops share. What its pointers lead to is never
// changed.
func (p *parts) snapshot() shared {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.View, p.local, p.Observation = p.reader.View(), p.saved.State(), p.observer.Observation()
	return p.shared
}

// lacksItsData reports whether the keeper's db doesn't have its data yet, so that what
// is here is of no use to it.
func (s shared) lacksItsData() bool {
	db := s.DB()
	return db != nil && (db.UID != s.local.DB.UID || s.local.DB.Initializing)
}
