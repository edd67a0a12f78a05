package plan

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
)

// Memory is what one sentinel has seen and when, by its own clock (doc/protocol.md C2). Sentinels
// that don't lead keep it too, so that a new leader needn't start every timer again.
type Memory struct {
	looked         bool          // a linearizable read has succeeded, so everything that appears later is a sign of life
	read           bool          // the store has answered a linearizable read or a write
	lastRead       time.Duration // time of the last such answer
	written        bool          // the store was seen to accept a write
	lastWrite      time.Duration // time of the last write of any process
	newest         int64         // see View
	keepers        map[string]keeperSight
	dbs            map[string]dbSight
	proxies        map[string]proxySight
	route          routeSight
	deathProbe     deathProbe    // the probe of the suspected master
	nextDeathProbe time.Duration // no probe before this
	handover       handoverSight
	forced         map[string]time.Duration // since when keepers have been failed by an operator
	paused         bool                     // the cluster was paused at the last look
	degraded       map[string]time.Duration // since when keepers have had degraded disks
	recovered      map[string]time.Duration // when other keepers last had degraded disks
	planned        handoverSight            // the record of the last planned switchover
}

// keeperSight is the last report of a keeper.
type keeperSight struct {
	infoUID string
	since   time.Duration // when infoUID was first seen, or when the count of silence was restarted
	proven  bool          // infoUID was seen to change, so the keeper was alive then
	info    cluster.KeeperInfo
	suspect time.Duration // since when it has suspected the DB that it does
	dead    bool          // its death was confirmed, and it has not reported since
	// container is what is known of the keeper's container since this report, and
	// containerSuspect since when it has not been known to run.
	container        ContainerState
	containerSuspect time.Duration
}

// ContainerState says whether a keeper's container runs, and so whether its PostgreSQL can run.
type ContainerState string

const (
	ContainerRuns      ContainerState = ""          // or it is not known
	ContainerSuspected ContainerState = "suspected" // its lifeline has ended, and is being checked
	ContainerEnded     ContainerState = "ended"     // it has ended, and the kernel has killed PostgreSQL with it
)

// dbSight is what was seen of a DB over time.
type dbSight struct {
	failing      bool // its keeper doesn't report this DB as healthy
	failingSince time.Duration
	wellSince    time.Duration // when it was first reported as healthy again, or its keeper last couldn't log in anew
	// deathRefuted reports that the DB's death was confirmed, but its keeper has reported since,
	// and has not yet reported the DB as healthy. The DB counts as healthy for FailInterval, like
	// any DB whose keeper restarts PostgreSQL.
	deathRefuted bool

	// The position in the last healthy report, although the DB may have failed since.
	last *cluster.PostgresState

	generation      int64 // wanted
	unappliedSince  time.Duration
	generationFirst wal.LSN // position in the first report after the generation was applied; 0 for none yet

	position      wal.LSN
	positionSince time.Duration

	missing      bool // the master reports that it sends nothing to the DB
	missingSince time.Duration

	replay replaySight

	keepsUp      bool // it is streaming and is not far behind
	keepsUpSince time.Duration

	cutOff      bool // its instance is a healthy standby that receives nothing
	cutOffSince time.Duration

	// unrecorded reports that no leader had recorded the process of its keeper at the last look.
	// The keeper starts no instance before that.
	unrecorded bool
	seenAt     time.Duration
}

// proxySight is the last report of a proxy, which promises to cut by a deadline. It is kept when
// the proxy's key is gone, because a missing key proves nothing (doc/protocol.md S4).
type proxySight struct {
	infoUID string
	since   time.Duration // when infoUID was first seen
	proven  bool          // infoUID was seen to change, or to appear
	present bool
	exited  bool // its lifeline has ended, so the process has exited
	info    cluster.ProxyInfo
	suspect time.Duration // since when it has suspected the DB that it does
}

// suspectSince returns since when a process has suspected the DB that it suspects now.
func suspectSince(now time.Duration, db, before string, since time.Duration) time.Duration {
	if db == before {
		return since
	}
	return now
}

// harmlessFrom returns the time from which a proxy certainly has no clients any more, if its key
// has gone and it was removed from the enabled proxies.
func (s proxySight) harmlessFrom() time.Duration {
	return s.since + 2*s.info.ProxyTimeout + 20*time.Second
}

// routeSight is when the current route was first seen.
type routeSight struct {
	generation int64
	since      time.Duration
}

// readGap returns the longest time between two linearizable reads for which the count of silence
// continues. Reads are one sleepInterval apart. A read may be late, but must not fail.
func readGap(sleepInterval time.Duration) time.Duration { return sleepInterval * 3 / 2 }

// Observe returns mem with the view added to it. linearizable distinguishes a read of the store
// from the copy of a watch, which may be behind.
//
// Silence counts only while the store answers this sentinel's reads and accepts writes. After a
// gap in either, the count restarts for every process, because none of them may have been able to
// report (doc/protocol.md S7).
func Observe(mem Memory, v View, now time.Duration, linearizable bool) Memory {
	out := Memory{
		looked:   mem.looked || linearizable,
		read:     mem.read || linearizable,
		lastRead: mem.lastRead,
		written:  mem.written, lastWrite: mem.lastWrite, newest: mem.newest,
		keepers:    map[string]keeperSight{},
		dbs:        map[string]dbSight{},
		proxies:    maps.Clone(mem.proxies),
		route:      mem.route,
		deathProbe: mem.deathProbe, nextDeathProbe: mem.nextDeathProbe,
		paused: v.Pause != nil,
	}
	if out.proxies == nil {
		out.proxies = map[string]proxySight{}
	}
	if v.Data == nil {
		out.lastRead = now
		return out
	}
	set := v.Data.Cluster.Spec.Settings()
	restart := mem.paused && v.Pause == nil // keepers could not start PostgreSQL until now
	if v.Newest != mem.newest {
		restart = restart || mem.writesFailed(set, now)
		out.newest, out.written, out.lastWrite = v.Newest, true, now
	}
	if linearizable {
		restart = restart || mem.read && now-mem.lastRead > readGap(set.SleepInterval.Duration)
		out.lastRead = now
	}
	if restart {
		out.deathProbe = deathProbe{}
	}
	out.observeHandover(mem, v, now)
	out.observeForced(mem, v, now)
	out.observeKeepers(mem, v, now, restart)
	out.observeDisks(mem, now)
	out.observePlanned(mem, v, now)
	out.endProbeOfLiving(now)
	out.learnDeaths(v.Data, now)
	out.observeDBs(mem, v, now, restart)
	out.observeProxies(mem, v, now)
	return out
}

// WriteSucceeded records that the store accepted a write of this sentinel at now. This is no sign
// of life of a keeper.
func WriteSucceeded(mem Memory, set cluster.Settings, now time.Duration) Memory {
	if mem.read && now-mem.lastRead > readGap(set.SleepInterval.Duration) || mem.writesFailed(set, now) {
		out := mem
		out.deathProbe = deathProbe{}
		out.keepers, out.dbs = maps.Clone(mem.keepers), maps.Clone(mem.dbs)
		for uid, s := range out.keepers {
			s.since, s.proven = now, false
			out.keepers[uid] = s
		}
		for uid, s := range out.dbs {
			s.failingSince, s.unappliedSince, s.positionSince, s.cutOffSince, s.missingSince, s.keepsUpSince = now, now, now, now, now, now
			out.dbs[uid] = s
		}
		mem = out
	}
	mem.read, mem.lastRead = true, now
	mem.written, mem.lastWrite = true, now
	return mem
}

// Exited records that the process uid has exited, according to its lifeline, and reports whether
// it is a proxy. If it publishes anything new after this, it is alive.
func Exited(mem Memory, uid string) (Memory, bool) {
	s, ok := mem.proxies[uid]
	if ok {
		mem.proxies = maps.Clone(mem.proxies)
		s.exited = true
		mem.proxies[uid] = s
	}
	return mem, ok
}

// ContainerIs records the state of the container in which the process boot of a keeper ran. If that
// process reports again after this, the container runs.
func ContainerIs(mem Memory, keeper, boot string, state ContainerState, now time.Duration) Memory {
	if s := mem.keepers[keeper]; s.info.BootUUID == boot {
		mem.keepers = maps.Clone(mem.keepers)
		if s.container == ContainerRuns {
			s.containerSuspect = now
		}
		s.container = state
		mem.keepers[keeper] = s
	}
	return mem
}

func (m *Memory) observeForced(mem Memory, v View, now time.Duration) {
	for uid, k := range v.Data.Keepers {
		if k == nil || !k.Status.ForceFail {
			continue
		}
		if m.forced == nil {
			m.forced = map[string]time.Duration{}
		}
		m.forced[uid] = now
		if since, seen := mem.forced[uid]; seen {
			m.forced[uid] = since
		}
	}
}

func (m *Memory) observeKeepers(mem Memory, v View, now time.Duration, restart bool) {
	known := map[string]bool{}
	for uid := range v.Data.Keepers {
		known[uid] = true
	}
	for uid, info := range v.Keepers {
		if info.ClusterUID == v.Data.Cluster.UID {
			known[uid] = true
		}
	}
	for uid := range known {
		s, seen := mem.keepers[uid]
		if !seen || restart {
			s.since, s.proven = now, false
		}
		info := v.Keepers[uid]
		if info.ClusterUID == v.Data.Cluster.UID && info.InfoUID != s.infoUID {
			// What existed at this sentinel's first look may come from a dead process.
			s = keeperSight{infoUID: info.InfoUID, since: now, proven: seen || mem.looked, info: info, suspect: suspectSince(now, info.Suspect, s.info.Suspect, s.suspect)}
		}
		m.keepers[uid] = s
	}
}

func (m *Memory) observeDBs(mem Memory, v View, now time.Duration, restart bool) {
	for uid, db := range v.Data.DBs {
		if db == nil || db.Spec == nil {
			continue
		}
		s, seen := mem.dbs[uid]
		if !seen || restart {
			s.failingSince, s.unappliedSince, s.positionSince, s.cutOffSince, s.missingSince, s.keepsUpSince = now, now, now, now, now, now
		}
		if s.unrecorded {
			// If no sentinel leads, this is not the fault of the keeper or its instance.
			waited := now - s.seenAt
			s.failingSince, s.unappliedSince = min(s.failingSince+waited, now), min(s.unappliedSince+waited, now)
		}
		s.unrecorded, s.seenAt = m.hasRestarted(v.Data.Keepers[db.Spec.KeeperUID]), now
		if s.generation != db.Generation {
			s.generation, s.unappliedSince, s.generationFirst = db.Generation, now, 0
		}
		rep := m.report(db)
		failing := rep == nil || !rep.Healthy
		// During a switchover the old master is down on purpose.
		if st := v.Switchover; failing && (!s.failing || st.Stops() && st.Master == uid) {
			s.failingSince = now
		}
		if !failing && (s.failing || !seen || restart || rep.LoginError != "") {
			s.wellSince = now
		}
		s.failing = failing
		s.deathRefuted = failing && (s.deathRefuted || uid == v.Data.Cluster.Status.Master && m.refuted(mem.keepers[db.Spec.KeeperUID], v.Data))
		cutOff := !failing && !rep.Primary && !rep.ReceiverUp
		if !s.cutOff {
			s.cutOffSince = now
		}
		s.cutOff = cutOff
		keepsUp := m.keepsUp(v.Data, rep)
		if !s.keepsUp {
			s.keepsUpSince = now
		}
		s.keepsUp = keepsUp
		missing := m.masterSendsNothing(v.Data, uid)
		if !s.missing {
			s.missingSince = now
		}
		s.missing = missing
		if v.Newest < mem.newest {
			// This is a late event of the watch, or the store was restored. Its positions are
			// older too, and prove nothing about the disk.
			s.replay.position = 0
		}
		_, present := v.Keepers[db.Spec.KeeperUID]
		switch {
		case !failing && present:
			s.last = rep
		case s.last != nil && recordedBeyond(db, s.last):
			s.last = nil
		}
		if failing || !present {
			// A report whose key has gone may be older than the records of another sentinel, and
			// doesn't prove a loss.
			s.replay = s.replay.withReport(nil, v.Replayed.DBs[uid])
		} else {
			s.replay = s.replay.withReport(rep, v.Replayed.DBs[uid])
		}
		if !failing {
			if rep.XLogPos != s.position {
				s.position, s.positionSince = rep.XLogPos, now
			}
			if rep.Generation == db.Generation && s.generationFirst == 0 {
				s.generationFirst = rep.XLogPos
			}
		}
		m.dbs[uid] = s
	}
}

// recordedBeyond reports whether the cluster data has a later position of the DB than rep. Then
// the previous leader has seen a later report than this sentinel. With the older one, from before
// the DB became master for example, none of its standbys would seem to be on its timeline, and no
// DB could be elected.
func recordedBeyond(db *cluster.DB, rep *cluster.PostgresState) bool {
	return cmp.Or(cmp.Compare(db.Status.TimelineID, rep.TimelineID), cmp.Compare(db.Status.XLogPos, rep.XLogPos)) > 0
}

func (m *Memory) observeProxies(mem Memory, v View, now time.Duration) {
	var enabled []string
	generation := int64(0)
	if v.Data.Proxy != nil {
		enabled, generation = v.Data.Proxy.Spec.EnabledProxies, v.Data.Proxy.Generation
	}
	if m.route.since == 0 || m.route.generation != generation {
		m.route = routeSight{generation: generation, since: now}
	}
	// A proxy that has stopped normally had cut before, and forwards no clients any more, even if
	// the store still has other keys of it.
	for _, uid := range v.Withdrawn {
		delete(m.proxies, uid)
	}
	for uid, s := range m.proxies {
		if _, ok := v.Proxies[uid]; !ok {
			s.present = false
			if !slices.Contains(enabled, uid) && now > s.harmlessFrom() {
				delete(m.proxies, uid)
				continue
			}
			m.proxies[uid] = s
		}
	}
	for uid, info := range v.Proxies {
		if slices.Contains(v.Withdrawn, uid) {
			continue
		}
		s, seen := m.proxies[uid]
		if s.infoUID != info.InfoUID {
			s = proxySight{infoUID: info.InfoUID, since: now, proven: seen || mem.looked, info: info, suspect: suspectSince(now, info.Suspect, s.info.Suspect, s.suspect)}
		}
		s.present = true
		m.proxies[uid] = s
	}
	for _, uid := range enabled {
		if _, seen := m.proxies[uid]; !seen && !slices.Contains(v.Withdrawn, uid) {
			m.proxies[uid] = proxySight{since: now}
		}
	}
}

// hasRestarted reports whether the keeper now runs as another process than the recorded one.
func (m *Memory) hasRestarted(k *cluster.Keeper) bool {
	return k != nil && m.keepers[k.UID].proven && m.keepers[k.UID].info.BootUUID != k.Status.BootUUID
}

// report returns the keeper's last report about the DB; nil if there is none.
func (m *Memory) report(db *cluster.DB) *cluster.PostgresState {
	st := m.keepers[db.Spec.KeeperUID].info.PostgresState
	if st == nil || st.UID != db.UID {
		return nil
	}
	return st
}
