package plan

import (
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// After a crash the machine still answers: its ports refuse connections. So the death of a master
// can be confirmed before FailInterval is over (doc/protocol.md S3). A probe pings the master's
// keeper and connects to the master's address. The death is confirmed only if all observations
// agree. If the keeper's container has ended, its address may have disappeared with it, and nothing
// refuses connections. Then the end of its lifeline shows that PostgreSQL was killed.
const (
	// pingTimeout is how long the keeper may take to answer, counted from when the ping was
	// written.
	pingTimeout = 500 * time.Millisecond
	// dialGap is the shortest time between two connection attempts.
	dialGap = 200 * time.Millisecond
	// slowStore is how long a store call may take during a probe. A keeper whose store is slower
	// could not answer in time.
	slowStore = 100 * time.Millisecond
	// deathProbePause is the time between an inconclusive probe and the next one.
	deathProbePause = 2 * time.Second
)

// deathProbe is what the sentinel has found out about the suspected death of a master.
type deathProbe struct {
	db, keeper string
	boot       string          // boot UUID of the probed keeper process
	infoUID    string          // the keeper's last report before the probe
	began      time.Duration   // start of the time in which no sign of life may arrive
	refused    []time.Duration // when connections were refused
	dead       bool            // the death is confirmed

	// asked has the keepers of standbys that last reported that they stream from the master, with
	// the time of the ping to each. They may have died together with the master.
	asked map[string]time.Duration
}

// Probe says what the sentinel must find out.
type Probe struct {
	Keeper string               // keeper to ping; "" for none
	Ping   *cluster.PingRequest // without its nonce
	Dial   string               // address to connect to; "" for none

	standby bool // the keeper is a standby's, not the master's
}

// PingWritten records that the ping was written. now is the time of the store's answer.
func PingWritten(mem Memory, ask Probe, now time.Duration) Memory {
	if ask.standby {
		asked := maps.Clone(mem.deathProbe.asked)
		if asked == nil {
			asked = map[string]time.Duration{}
		}
		asked[ask.Keeper], mem.deathProbe.asked = now, asked
		return mem
	}
	mem.deathProbe = deathProbe{db: ask.Ping.DB, keeper: ask.Keeper, boot: ask.Ping.BootUUID, infoUID: mem.keepers[ask.Keeper].infoUID, began: now}
	return mem
}

// Dialled records the result of a connection attempt. Anything but a refused connection suggests
// that the master is alive.
func Dialled(mem Memory, refused bool, now time.Duration) Memory {
	if !refused {
		return mem.doubt(now)
	}
	mem.deathProbe.refused = append(slices.Clone(mem.deathProbe.refused), now)
	return mem
}

// StoreCallTook records that a store call of this sentinel took that long, and ended now.
func StoreCallTook(mem Memory, took, now time.Duration) Memory {
	if took >= slowStore && !mem.deathProbe.dead {
		mem.deathProbe.began = now
	}
	return mem
}

// DeathRecorded records that the decision based on the master's death was written.
func DeathRecorded(mem Memory) Memory {
	mem.deathProbe.dead = true
	mem.keepers = maps.Clone(mem.keepers)
	s := mem.keepers[mem.deathProbe.keeper]
	s.dead = true
	mem.keepers[mem.deathProbe.keeper] = s
	return mem
}

// learnDeaths records deaths that another sentinel has confirmed, unless this one has heard from
// the keepers since. Otherwise a follower would still consider the master alive, and would route
// clients to it when it becomes the leader.
func (m *Memory) learnDeaths(cd *cluster.ClusterData, now time.Duration) {
	for uid, k := range cd.Keepers {
		s := m.keepers[uid]
		if k == nil || k.Status.DiedAfter == "" || k.Status.DiedAfter != s.infoUID || s.dead {
			continue
		}
		s.dead = true
		m.keepers[uid] = s
		if db := cd.DBOf(uid); db != nil && db.UID == cd.Cluster.Status.Master {
			m.deathProbe = deathProbe{db: db.UID, keeper: uid, boot: s.info.BootUUID, infoUID: s.infoUID, began: now, dead: true}
		}
	}
}

func (m Memory) doubt(now time.Duration) Memory {
	m.deathProbe, m.nextDeathProbe = deathProbe{}, now+deathProbePause
	return m
}

// endProbeOfLiving ends the probe if the keeper has reported.
func (m *Memory) endProbeOfLiving(now time.Duration) {
	if q := m.deathProbe; m.keepers[q.keeper].infoUID != q.infoUID {
		*m = m.doubt(now)
	}
}

// refuted reports whether a keeper process whose death was confirmed has reported again in m. If
// another process of that keeper reports, the first one has died. Deaths that the previous leader
// has confirmed are visible in cd: the keeper is unhealthy although it has not been silent for
// long.
func (m *Memory) refuted(before keeperSight, cd *cluster.ClusterData) bool {
	now, k := m.keepers[before.info.UID], cd.Keepers[before.info.UID]
	soon := now.since <= before.since+cd.Cluster.Spec.Settings().FailInterval.Duration
	dead := before.dead || k != nil && !k.Status.Healthy && soon
	return dead && now.infoUID != before.infoUID && now.info.BootUUID == before.info.BootUUID
}

// isConfirmedDead reports whether the DB's death was confirmed, and no later observation
// contradicts that.
func (p *pass) isConfirmedDead(db *cluster.DB) bool {
	q := p.mem.deathProbe
	return q.dead && q.db == db.UID && p.standbyThatStreams(db, q.began) == ""
}

// confirmMasterDeath takes the next step to find out whether the master is dead, also
// before clients are routed to it. It reports whether the death is confirmed. That of a
// keeper that has announced its stop never is (doc/protocol.md S14).
func (p *pass) confirmMasterDeath(master *cluster.DB) bool {
	k, q := p.keeperOf(master), p.mem.deathProbe
	s := p.mem.keepers[k.UID]
	route := p.cd.Proxy.Spec.MasterDBUID
	if !p.settings.FastFailover || route != master.UID && route != "" || !s.info.Features.Has(cluster.Ping) ||
		!s.proven || s.info.Stopping || s.info.Downtime != "" && !p.isDownForSwitchover(master) || p.report(master) == nil {
		return false
	}
	suspicion := p.suspicion(master)
	if suspicion == "" || len(p.candidates(master)) == 0 {
		return false // without a candidate, the remaining connections may be all that clients have
	}
	if p.Now <= p.mem.nextDeathProbe {
		p.wakeAt(p.mem.nextDeathProbe)
		return false
	}
	p.addWaiting(event.MasterSuspected, event.Event{DB: master.UID, Keeper: k.UID, Why: suspicion + "; asking its keeper"})
	if q.db != master.UID || q.boot != s.info.BootUUID {
		p.out.Probe = &Probe{Keeper: k.UID, Ping: &cluster.PingRequest{ClusterUID: p.cd.Cluster.UID, DB: master.UID, BootUUID: s.info.BootUUID}}
		return false
	}
	if standby := p.unheardStreamer(master); standby != nil {
		s := p.mem.keepers[standby.Spec.KeeperUID]
		p.out.Probe = &Probe{Keeper: standby.Spec.KeeperUID, standby: true,
			Ping: &cluster.PingRequest{ClusterUID: p.cd.Cluster.UID, DB: standby.UID, BootUUID: s.info.BootUUID}}
		return false
	}
	if !p.isUnreachable(master) {
		return false
	}
	if why, until := p.lastSignOfMaster(master, q.began); why != "" {
		p.wakeAt(until)
		p.addWaiting(event.MasterDeathUnconfirmed, event.Event{DB: master.UID, Keeper: k.UID, Why: why})
		return false
	}
	if end := q.began + pingTimeout; p.Now <= end {
		p.wakeAt(end)
		return false
	}
	return p.ReadTook < slowStore
}

// suspicion returns why the master may be dead; "" if nothing suggests that.
func (p *pass) suspicion(master *cluster.DB) string {
	if p.mem.keepers[master.Spec.KeeperUID].container != ContainerRuns {
		return "the lifeline of its container has ended"
	}
	if suspecting := p.suspectingProxies(master); len(suspecting) > 0 {
		return "its address refuses connections, according to " + strings.Join(suspecting, ", ")
	}
	return ""
}

// isUnreachable takes the next step to find out whether the master can't be running. It reports
// true if its container has ended, or if its address has refused two connections.
func (p *pass) isUnreachable(master *cluster.DB) bool {
	switch p.mem.keepers[master.Spec.KeeperUID].container {
	case ContainerEnded:
		return true
	case ContainerSuspected:
		return false // the verdict follows
	}
	refused := p.mem.deathProbe.refused
	n := len(refused)
	if n == 0 || n == 1 && p.Now > refused[0]+dialGap {
		p.out.Probe = &Probe{Dial: net.JoinHostPort(master.Status.ListenAddress, master.Status.Port)}
		return false
	}
	if n == 1 {
		p.wakeAt(refused[0] + dialGap)
		return false
	}
	return true
}

// isDownForSwitchover reports whether the master's instance is down for a switchover, or for one
// that was just given up. Its keeper still answers then.
func (p *pass) isDownForSwitchover(master *cluster.DB) bool {
	st := p.Switchover
	return st != nil && st.Master == master.UID && (st.Stops() || st.Phase == cluster.RollingBack)
}

// suspectingProxies returns the processes that currently report that the master refuses
// connections.
func (p *pass) suspectingProxies(master *cluster.DB) []string {
	var out []string
	for _, uid := range cluster.SortedKeys(p.mem.proxies) {
		s := p.mem.proxies[uid]
		if s.present && s.proven && s.info.Suspect == master.UID && p.Now <= s.since+2*p.settings.ProxyCheckInterval.Duration {
			out = append(out, "proxy "+uid)
		}
	}
	for _, uid := range cluster.SortedKeys(p.mem.keepers) {
		s := p.mem.keepers[uid]
		if s.proven && s.info.Suspect == master.UID && p.Now <= s.since+2*p.settings.SleepInterval.Duration {
			out = append(out, "keeper "+uid)
		}
	}
	return out
}

// lastSignOfMaster returns why the master seems to have been alive after since, "" if nothing
// suggests that. The observation counts until the returned time or, if that is 0, until the
// process reports otherwise. A proxy whose connections are refused may just have received the
// last data of a backend, which ends when it notices that its postmaster has died. So that counts
// only for pingTimeout.
//
// When a proxy heard the master's last byte seems later than it was, by the time that its report
// was under way. Where a killed container refuses no connections, the proxy reports no suspicion
// that would limit that.
func (p *pass) lastSignOfMaster(master *cluster.DB, since time.Duration) (why string, until time.Duration) {
	last := since
	if p.mem.keepers[master.Spec.KeeperUID].container == ContainerEnded {
		last += slowStore
	}
	for _, uid := range cluster.SortedKeys(p.mem.proxies) {
		s := p.mem.proxies[uid]
		heard := s.since - s.info.MasterSeen
		if s.info.MasterSeen == 0 || heard <= last {
			continue
		}
		if s.info.Suspect != master.UID {
			return "proxy " + uid + " has heard from it in the meantime", 0
		}
		if until = heard + pingTimeout; p.Now <= until {
			return "proxy " + uid + " has just heard from it", until
		}
	}
	// A standby reports within moments that it has lost its master. If it has not, its last
	// report counts until its next heartbeats are missing, or until it has left a ping
	// unanswered.
	return p.standbyThatStreams(master, min(since, p.Now-2*p.settings.SleepInterval.Duration)), 0
}

// unheardStreamer returns a standby that must be pinged: it reported that it streams from the
// master, has not reported since the probe began, and was not pinged yet. It returns nil if there
// is none.
func (p *pass) unheardStreamer(master *cluster.DB) *cluster.DB {
	for _, uid := range cluster.SortedKeys(p.cd.DBs) {
		db := p.cd.DBs[uid]
		s := p.mem.keepers[db.Spec.KeeperUID]
		_, asked := p.mem.deathProbe.asked[db.Spec.KeeperUID]
		if !asked && p.saysItStreams(db, master) && s.since <= p.mem.deathProbe.began && s.info.Features.Has(cluster.Ping) {
			return db
		}
	}
	return nil
}

// leftPingUnanswered reports whether the DB's keeper was pinged during the probe and has not
// answered in time.
func (p *pass) leftPingUnanswered(db *cluster.DB) bool {
	at := p.mem.deathProbe.asked[db.Spec.KeeperUID] // 0 if it was not pinged
	if p.mem.keepers[db.Spec.KeeperUID].since >= at {
		return false
	}
	p.wakeAt(at + pingTimeout)
	return p.Now > at+pingTimeout
}

// saysItStreams reports whether the standby's last report says that it streams from the master.
func (p *pass) saysItStreams(standby, master *cluster.DB) bool {
	f, rep := standby.Spec.FollowConfig, p.report(standby)
	return f != nil && f.DBUID == master.UID && rep != nil && rep.ReceiverUp
}

// standbyThatStreams names a standby that has reported after since that it streams from the DB;
// "" if there is none.
func (p *pass) standbyThatStreams(db *cluster.DB, since time.Duration) string {
	for _, uid := range cluster.SortedKeys(p.cd.DBs) {
		standby := p.cd.DBs[uid]
		if p.saysItStreams(standby, db) && p.mem.keepers[standby.Spec.KeeperUID].since > since && !p.leftPingUnanswered(standby) {
			return "standby " + uid + " streams from it"
		}
	}
	return ""
}
