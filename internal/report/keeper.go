package report

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/wal"
)

// Keeper describes a keeper and its PostgreSQL.
type Keeper struct {
	UID    string      `json:"uid"`
	Role   Role        `json:"role"`
	State  KeeperState `json:"state"`
	Detail string      `json:"detail,omitempty"` // a reason, size or percentage that belongs to State
	Sync   Sync        `json:"sync,omitempty"`   // only for standbys
	// Timeline of its data; 0 if unknown.
	Timeline uint64 `json:"timeline,omitempty"`
	// How many bytes of the master's WAL a standby has not received, and not replayed, as of the
	// master's last report.
	ReceiveLag *uint64 `json:"receiveLagBytes,omitempty"`
	ReplayLag  *uint64 `json:"replayLagBytes,omitempty"`
	// How long after the master a standby flushes, and replays; nil if the delay is negligible.
	ReceiveDelay *Seconds `json:"receiveDelaySeconds,omitempty"`
	ReplayDelay  *Seconds `json:"replayDelaySeconds,omitempty"`
	// Since is how long the keeper has been doing what Detail says. For a copy or a restore it is
	// how long there has been no progress.
	Since *Seconds `json:"sinceSeconds,omitempty"`
	// LastSeen is how long ago the keeper last reported.
	LastSeen       *Seconds `json:"lastSeenSeconds,omitempty"`
	PostgreSQL     string   `json:"postgresql,omitempty"` // version of the installed programs
	RestartPending bool     `json:"restartPending,omitempty"`
	Address        string   `json:"address,omitempty"`
	Zone           string   `json:"zone,omitempty"`
	// Priority is the keeper's --priority, by which a master is preferred; 0 if it can't be
	// master.
	Priority int `json:"priority"`
	// Location is where the keeper runs.
	Location Location `json:"-"`

	detailTold  bool // a problem already contains Detail
	lowersLimit bool // see the method
}

// Role is what a keeper's PostgreSQL is for.
type Role string

const (
	Master  Role = "master"
	Standby Role = "standby"
	Spare   Role = "spare" // the keeper has no DB
)

// Sync says whether commits wait for a standby.
type Sync string

const (
	SyncStandby Sync = "sync"      // commits wait for it, and it may be elected
	Awaited     Sync = "awaited"   // commits wait for it, but it may still lack some
	Potential   Sync = "potential" // it can replace a synchronous standby
	Async       Sync = "async"     // no commit waits for it
)

// KeeperState is the state of a keeper, or of its PostgreSQL while the keeper is running.
type KeeperState string

const (
	Running       KeeperState = "running"   // a primary
	Streaming     KeeperState = "streaming" // a standby that is close behind the master
	CatchingUp    KeeperState = "catching up"
	Replaying     KeeperState = "replaying" // it has received everything, but has much to replay
	NotStreaming  KeeperState = "no WAL"    // a standby that receives nothing from the master
	Joining       KeeperState = "joining"   // it is becoming a standby, by a copy if necessary
	Copying       KeeperState = "copying"   // it is copying the master's data
	Restoring     KeeperState = "restoring"
	Making        KeeperState = "initializing"
	Promoting     KeeperState = "promoting"
	DoesNotStart  KeeperState = "can't start" // PostgreSQL
	NotReady      KeeperState = "not ready"   // PostgreSQL is starting or doesn't answer; Detail says why
	LockedOut     KeeperState = "no login"    // PostgreSQL answers, but its keeper can't log in; Detail says why
	Parked        KeeperState = "parked"      // left as it is; Detail says why
	Idle          KeeperState = "idle"        // the state of a spare
	StoppedState  KeeperState = "stopped"     // normally
	Dead          KeeperState = "dead"        // the death is confirmed
	KeeperSilence KeeperState = "silent"      // it has not reported for longer than its interval
)

// farBehind is the lag, in bytes, from which a standby is catching up instead of streaming.
const farBehind = 16 << 20

// Gone reports whether the keeper no longer reports, whatever the reason.
func (k Keeper) Gone() bool {
	return k.State == StoppedState || k.State == Dead || k.State == KeeperSilence
}

// lacksPostgres reports whether the keeper is running, but its PostgreSQL isn't ready.
func (k Keeper) lacksPostgres() bool { return k.State == DoesNotStart || k.State == NotReady }

// serves reports whether the keeper's PostgreSQL works as intended.
func (k Keeper) serves() bool {
	return slices.Contains([]KeeperState{Running, Streaming, CatchingUp, Replaying}, k.State)
}

func (r *reader) keeper(uid string) Keeper {
	info, db := r.Keepers[uid], r.Data.DBOf(uid)
	recorded := r.Data.Keepers[uid].Status
	k := Keeper{UID: uid, Role: Spare, State: Idle, PostgreSQL: version(recorded.PostgresBinaryVersion), Zone: info.Zone, Priority: info.EffectivePriority()}
	if can := recorded.CanBeMaster; can != nil && !*can {
		k.Priority = 0
	}
	if age, ok := r.ages[Process{KeeperKind, uid}]; ok {
		seen := Seconds(age)
		k.LastSeen = &seen
	}
	if st := info.PostgresState; db == nil && st != nil && st.ListenAddress != "" {
		k.Address = net.JoinHostPort(st.ListenAddress, st.Port)
	}
	if db != nil {
		k.Role = Standby
		if r.master != nil && db.UID == r.master.UID {
			k.Role = Master
		}
		k.Timeline, k.RestartPending, k.lowersLimit = db.Status.TimelineID, db.Status.RestartDue, r.lowersLimit(info)
		if db.Status.ListenAddress != "" {
			k.Address = net.JoinHostPort(db.Status.ListenAddress, db.Status.Port)
		}
		r.compare(&k, db, r.report(db))
		if !info.ActivitySince.IsZero() {
			since := Seconds(max(0, r.Now.Sub(info.ActivitySince)))
			k.Since = &since
		}
		if k.State, k.Detail = r.instance(k, db, info); info.Refuses != nil && !k.serves() {
			k.State, k.Detail = Parked, info.Refuses.String()
		}
	}
	if state := r.end(uid, &k); state != "" {
		// What the keeper was doing, and its lag, are outdated.
		k.State, k.Detail, k.Since, k.ReceiveLag, k.ReplayLag, k.ReceiveDelay, k.ReplayDelay = state, "", nil, nil, nil, nil, nil
	}
	return k
}

// tellsDetail reports whether a problem already contains the detail of the keeper's state: that
// the keeper refuses the cluster data, that its PostgreSQL isn't running, or a problem that the
// keeper lists itself.
func (r *reader) tellsDetail(k Keeper) bool {
	info := r.Keepers[k.UID]
	down := k.lacksPostgres()
	return k.Detail == "" || info.Refuses != nil && k.State == Parked || down && len(r.down(k)) > 0 ||
		event.Contains(info.Problems, event.StepFails) || event.Contains(info.Problems, event.NoLogin)
}

// end returns the state of a keeper that no longer reports, and "" for one that does.
func (r *reader) end(uid string, k *Keeper) KeeperState {
	recorded := r.Data.Keepers[uid].Status
	info, there := r.Keepers[uid]
	if there && info.BootUUID != recorded.BootUUID && !info.Stopping && !late(time.Duration(deref(k.LastSeen)), r.set.SleepInterval.Duration) {
		return "" // a new process of this keeper, which no sentinel has recorded yet
	}
	if !there && recorded.Healthy {
		// Its key has expired, but no sentinel has recorded that yet.
		least := Seconds(leastGone)
		k.LastSeen = &least
	}
	if at := recorded.LastHeartbeat; !there && !recorded.Healthy {
		if at.IsZero() {
			at = recorded.LastHealthyTime // recorded by a sentinel of 0.17
		}
		seen := Seconds(max(0, r.Now.Sub(at)))
		k.LastSeen = &seen
	}
	switch {
	case recorded.Ended == cluster.Died:
		return Dead
	case info.Stopping, !there && recorded.Ended == cluster.Stopped:
		return StoppedState
	case !there, k.LastSeen != nil && late(time.Duration(*k.LastSeen), r.set.SleepInterval.Duration):
		return KeeperSilence
	}
	return ""
}

// report returns the keeper's last report about the DB, nil if there is none.
func (r *reader) report(db *cluster.DB) *cluster.PostgresState {
	if st := r.Keepers[db.Spec.KeeperUID].PostgresState; st != nil && st.UID == db.UID {
		return st
	}
	return nil
}

// compare sets how far a standby is behind the master. It prefers what the master says of its
// standbys, which is of one moment, to a comparison of two reports.
func (r *reader) compare(k *Keeper, db *cluster.DB, own *cluster.PostgresState) {
	if k.Role != Standby || r.master == nil {
		return
	}
	k.Sync = r.sync(db)
	word := r.report(r.master)
	if own == nil || !own.Healthy || word == nil || !word.Healthy || db.Status.CurrentGeneration == 0 {
		return
	}
	lag := func(reached wal.LSN) *uint64 {
		behind := uint64(0)
		if word.XLogPos > reached {
			behind = uint64(word.XLogPos - reached)
		}
		return &behind
	}
	k.ReceiveLag = lag(max(own.XLogPos, word.Flushed[db.UID]))
	if own.ReplayPos != 0 {
		k.ReplayLag = lag(max(own.ReplayPos, word.Replayed[db.UID]))
	}
	if d, ok := word.Delays[db.UID]; ok {
		flush, replay := Seconds(d.Flush), Seconds(d.Replay)
		k.ReceiveDelay, k.ReplayDelay = &flush, &replay
	}
}

func (r *reader) sync(db *cluster.DB) Sync {
	can := r.Data.Keepers[db.Spec.KeeperUID].Status.CanBeSynchronousReplica
	switch {
	case !r.master.Spec.SynchronousReplication:
		return Async
	case slices.Contains(r.master.Spec.SynchronousStandbys, db.UID) && slices.Contains(r.master.Status.SynchronousStandbys, db.UID):
		return SyncStandby
	case slices.Contains(r.master.Spec.SynchronousStandbys, db.UID):
		return Awaited
	case can != nil && !*can:
		return Async
	}
	return Potential
}

// instance returns the state, and its detail, of the PostgreSQL of a running keeper.
func (r *reader) instance(k Keeper, db *cluster.DB, info cluster.KeeperInfo) (KeeperState, string) {
	st := r.report(db)
	switch {
	case info.BaseBackup != nil && info.BaseBackup.Total > 0:
		return Copying, strconv.FormatInt(min(99, 100*info.BaseBackup.Done/info.BaseBackup.Total), 10) + " %"
	case st != nil && st.Healthy:
		return r.running(k, db, st, info)
	case st != nil && st.StartFailures > 0 && !st.Killed:
		return DoesNotStart, st.StartError
	case db.Status.CurrentGeneration == 0 || st == nil:
		return map[cluster.InitMode]KeeperState{
			cluster.InitResync: Joining, cluster.InitPITR: Restoring, cluster.InitNew: Making, cluster.InitExisting: Making, cluster.InitNone: NotReady,
		}[db.Spec.InitMode], info.Activity
	case st.LoginError != "":
		return LockedOut, st.LoginError
	}
	return NotReady, info.Activity
}

// running returns the state, and its detail, of an instance that answers.
func (r *reader) running(k Keeper, db *cluster.DB, st *cluster.PostgresState, info cluster.KeeperInfo) (KeeperState, string) {
	ours := info.Features.Has(cluster.FailClosedPromotion)
	lag := max(deref(k.ReceiveLag), deref(k.ReplayLag))
	switch {
	case k.Role == Master && db.Spec.Role == cluster.RoleMaster && ours && !st.Primary:
		return Promoting, ""
	case k.Role == Master:
		return Running, ""
	case db.Spec.Role == cluster.RoleMaster:
		return Parked, "it was the master, and stays as it is until the new master's standbys are in sync"
	case ours && !st.ReceiverUp, r.lostByMaster(db):
		return NotStreaming, info.Activity
	case deref(k.ReceiveLag) >= farBehind:
		return CatchingUp, Bytes(lag)
	case lag >= farBehind:
		return Replaying, Bytes(lag)
	}
	return Streaming, ""
}

// lostByMaster reports whether the master has said, after the standby's last report, that it
// sends nothing to the standby. The standby may have died since that report.
func (r *reader) lostByMaster(db *cluster.DB) bool {
	if r.master == nil {
		return false
	}
	word := r.report(r.master)
	return word != nil && word.Healthy && slices.Contains(word.Missing, db.UID) &&
		r.Written[Process{KeeperKind, r.master.Spec.KeeperUID}] > r.Written[Process{KeeperKind, db.Spec.KeeperUID}]
}

func version(v cluster.BinaryVersion) string {
	switch {
	case v.Maj == 0:
		return ""
	case v.Maj < 10:
		return strconv.Itoa(v.Maj)
	}
	return fmt.Sprintf("%d.%d", v.Maj, v.Min)
}

// deref returns what p points to, or the zero value if p is nil.
func deref[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}
