package detector

import (
	"net"
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
)

// After a crash the machine still answers: its ports refuse connections. So the death of a master
// can be confirmed before failInterval has passed (doc/protocol.md S3). A probe pings the master's
// keeper and dials the master's address, and confirms the death only if all evidence agrees. If the
// keeper's container has ended, its address may be gone, and nothing refuses connections. The end
// of its lifeline then shows that PostgreSQL was killed.
const (
	// PingTimeout is how long a keeper may take to answer, counted from when the ping was written.
	PingTimeout = 500 * time.Millisecond
	// MaxStoreLatency is how long a store call may take during a probe. With a slower store, the
	// keeper could not answer in time.
	MaxStoreLatency = 100 * time.Millisecond
	// DialInterval is the shortest time between two dials.
	DialInterval = 200 * time.Millisecond
	// probeBackoff is the time between an inconclusive probe and the next one.
	probeBackoff = 2 * time.Second
)

// DeathProbe is the evidence about the suspected death of a master.
type DeathProbe struct {
	DB, Keeper string
	// BootUUID identifies the probed keeper process, and InfoUID its last heartbeat before the probe.
	BootUUID, InfoUID string
	// Since is the start of the interval in which there must be no evidence of liveness.
	Since mono.Time
	// Refusals has the times at which dials were refused.
	Refusals []mono.Time
	// StandbyPings has the time of the ping to each keeper whose standby last reported that it
	// streams from the master. These may have died together with the master.
	StandbyPings map[string]mono.Time
	// Confirmed is true once the death was written to the store.
	Confirmed bool
}

// ProbeRequest asks the sentinel for one ping or one dial.
type ProbeRequest struct {
	// Keeper is the keeper to ping, or "". Ping lacks its nonce.
	Keeper string
	Ping   *cluster.PingRequest
	// Standby is true if the keeper is a standby's and not the master's.
	Standby bool
	// Dial is the address to dial, or "".
	Dial string
}

// RecordPing records that the ping of the request was written. now is the time of the store's answer.
func (s *State) RecordPing(r ProbeRequest, now mono.Time) {
	if r.Standby {
		s.Probe.StandbyPings = withEntry(s.Probe.StandbyPings, r.Keeper, now)
		return
	}
	s.Probe = DeathProbe{
		DB:       r.Ping.DB,
		Keeper:   r.Keeper,
		BootUUID: r.Ping.BootUUID,
		InfoUID:  s.Keepers[r.Keeper].Info.InfoUID,
		Since:    now,
	}
}

// RecordDial records the result of a dial. Any result except a refusal cancels the probe.
func (s *State) RecordDial(refused bool, now mono.Time) {
	if !refused {
		s.cancelProbe(now)
		return
	}
	s.Probe.Refusals = append(slices.Clone(s.Probe.Refusals), now)
}

// RecordStoreCall records the latency of a store call that ended now. A slow call restarts the probe's
// interval.
func (s *State) RecordStoreCall(latency time.Duration, now mono.Time) {
	if latency >= MaxStoreLatency && !s.Probe.Confirmed {
		s.Probe.Since = now
	}
}

// RecordDeath records that the decision that confirms the master's death was written.
func (s *State) RecordDeath() {
	s.Probe.Confirmed = true
	k := s.Keepers[s.Probe.Keeper]
	k.Dead = true
	s.Keepers = withEntry(s.Keepers, s.Probe.Keeper, k)
}

func (s *State) cancelProbe(now mono.Time) {
	s.Probe, s.NextProbe = DeathProbe{}, now.Add(probeBackoff)
}

func (s *State) cancelProbeOnHeartbeat(now mono.Time) {
	if s.Keepers[s.Probe.Keeper].Info.InfoUID != s.Probe.InfoUID {
		s.cancelProbe(now)
	}
}

// adoptConfirmedDeaths records the deaths that another sentinel has confirmed, unless this one has
// observed a later heartbeat. Otherwise a follower would route clients to the dead master when it
// becomes the leader. s.Keepers must not be shared.
func (s *State) adoptConfirmedDeaths(cd *cluster.ClusterData, now mono.Time) {
	for uid, stored := range cd.Keepers {
		k := s.Keepers[uid]
		diedAfterLastHeartbeat := stored != nil && stored.Status.DiedAfter != "" && stored.Status.DiedAfter == k.Info.InfoUID
		if !diedAfterLastHeartbeat || k.Dead {
			continue
		}

		k.Dead = true
		s.Keepers[uid] = k
		if db := cd.DBOf(uid); db != nil && db.UID == cd.Cluster.Status.Master {
			s.Probe = DeathProbe{
				DB:        db.UID,
				Keeper:    uid,
				BootUUID:  k.Info.BootUUID,
				InfoUID:   k.Info.InfoUID,
				Since:     now,
				Confirmed: true,
			}
		}
	}
}

// refutesDeath reports whether a keeper process whose death was confirmed has sent a heartbeat. One
// from another process of that keeper doesn't count. A death that a previous leader has confirmed
// shows in cd: the keeper is unhealthy before its timeout.
func refutesDeath(before, after KeeperObservation, cd *cluster.ClusterData) bool {
	if after.Info.InfoUID == before.Info.InfoUID || after.Info.BootUUID != before.Info.BootUUID {
		return false
	}
	if before.Dead {
		return true
	}

	stored := cd.Keepers[before.Info.UID]
	timeout := before.HeartbeatAt.Add(cd.Cluster.Spec.Settings().FailInterval.Duration)
	return stored != nil && !stored.Status.Healthy && after.HeartbeatAt <= timeout
}

// ConfirmedDead reports whether the DB's death was confirmed, and no later evidence contradicts that.
func (d *Detector) ConfirmedDead(db *cluster.DB) bool {
	probe := &d.State.Probe
	return probe.Confirmed && probe.DB == db.UID && d.streamingStandby(db, probe.Since) == ""
}

// ProbeStatus is the progress of a probe.
type ProbeStatus struct {
	// Suspicion says why the master is being probed. It is empty during the backoff between probes.
	Suspicion string
	// Request is the next step of the probe, or nil.
	Request *ProbeRequest
	// LivenessEvidence is the evidence that prevents the confirmation for now, or "".
	LivenessEvidence string
	// Dead is true if the death is confirmed.
	Dead bool
}

// Suspicion returns why the master may be dead, or "" if nothing suggests that or a probe couldn't
// confirm it. A keeper that has announced its shutdown is never probed (doc/protocol.md S14).
func (d *Detector) Suspicion(master *cluster.DB) string {
	if !d.canProbe(master) {
		return ""
	}
	if d.State.Keepers[master.Spec.KeeperUID].Container != ContainerRunning {
		return "the lifeline of its container has ended"
	}

	var observers []string
	for _, uid := range d.ProxiesReporting(func(info cluster.ProxyInfo) bool { return info.Suspect == master.UID }) {
		observers = append(observers, "proxy "+uid)
	}
	for _, uid := range cluster.SortedKeys(d.State.Keepers) {
		k := d.State.Keepers[uid]
		current := k.HeartbeatSeen && d.Timer.Now <= k.HeartbeatAt.Add(2*d.Settings.SleepInterval.Duration)
		if current && k.Info.Suspect == master.UID {
			observers = append(observers, "keeper "+uid)
		}
	}
	if len(observers) == 0 {
		return ""
	}
	return "its address refuses connections, according to " + strings.Join(observers, ", ")
}

// canProbe reports whether an unanswered ping would be evidence of the master's death.
func (d *Detector) canProbe(master *cluster.DB) bool {
	k, route := d.State.Keepers[master.Spec.KeeperUID], d.Data.RoutedDB()
	routedElsewhere := route != "" && route != master.UID
	answersPings := k.HeartbeatSeen && k.Info.Features.Has(cluster.Ping) && !k.Info.Stopping
	if !d.Settings.FastFailover || routedElsewhere || !answersPings {
		return false
	}
	return d.State.Report(master) != nil && (k.Info.Downtime == "" || d.downForSwitchover(master))
}

// downForSwitchover reports whether the master is down for a switchover, or for one that was just
// aborted. Its keeper still answers pings then.
func (d *Detector) downForSwitchover(master *cluster.DB) bool {
	sw := d.Records.Switchover
	if sw == nil || sw.Master != master.UID {
		return false
	}
	return sw.Stops() || sw.Phase == cluster.RollingBack
}

// ProbeMaster advances the probe of the master, if it is suspected. readLatency is how long the
// last read of the store took.
func (d *Detector) ProbeMaster(master *cluster.DB, readLatency time.Duration) ProbeStatus {
	status := ProbeStatus{Suspicion: d.Suspicion(master)}
	if status.Suspicion == "" || !d.Timer.Expired(d.State.NextProbe) {
		return ProbeStatus{}
	}

	if status.Request = d.nextPing(master); status.Request != nil {
		return status
	}

	var unreachable bool
	if status.Request, unreachable = d.nextDial(master); !unreachable {
		return status
	}

	if status.LivenessEvidence = d.livenessEvidence(master); status.LivenessEvidence != "" {
		return status
	}

	status.Dead = d.Timer.Expired(d.State.Probe.Since.Add(PingTimeout)) && readLatency < MaxStoreLatency
	return status
}

// nextPing returns the ping to the master's keeper, then one to each keeper whose standby claimed
// to stream before the probe, and then nil.
func (d *Detector) nextPing(master *cluster.DB) *ProbeRequest {
	ping := func(db *cluster.DB) *ProbeRequest {
		boot := d.State.Keepers[db.Spec.KeeperUID].Info.BootUUID
		return &ProbeRequest{
			Keeper:  db.Spec.KeeperUID,
			Ping:    &cluster.PingRequest{ClusterUID: d.Data.Cluster.UID, DB: db.UID, BootUUID: boot},
			Standby: db != master,
		}
	}

	probe := &d.State.Probe
	if probe.DB != master.UID || probe.BootUUID != d.State.Keepers[master.Spec.KeeperUID].Info.BootUUID {
		return ping(master)
	}

	for _, uid := range cluster.SortedKeys(d.Data.DBs) {
		db := d.Data.DBs[uid]
		k := d.State.Keepers[db.Spec.KeeperUID]
		_, pinged := probe.StandbyPings[db.Spec.KeeperUID]
		needsPing := !pinged && k.HeartbeatAt <= probe.Since && k.Info.Features.Has(cluster.Ping)
		if needsPing && d.reportsStreamingFrom(db, master) {
			return ping(db)
		}
	}
	return nil
}

// nextDial returns the dial that is due, if any. The master is unreachable if its container has
// ended, or if its address has refused two dials.
func (d *Detector) nextDial(master *cluster.DB) (request *ProbeRequest, unreachable bool) {
	container, refusals := d.State.Keepers[master.Spec.KeeperUID].Container, d.State.Probe.Refusals
	switch {
	case container == ContainerSuspected:
		return nil, false // the result of the lifeline's check follows
	case container == ContainerEnded, len(refusals) >= 2:
		return nil, true
	case len(refusals) == 1 && !d.Timer.Expired(refusals[0].Add(DialInterval)):
		return nil, false
	}
	return &ProbeRequest{Dial: net.JoinHostPort(master.Status.ListenAddress, master.Status.Port)}, false
}

// livenessEvidence returns evidence that the master was alive during the probe, or "".
//
// A proxy whose dials are refused may just have received the last data of a backend, which exits
// when it notices the death of its postmaster. That counts only for PingTimeout.
//
// The time at which a proxy last received data appears later by the latency of its heartbeat. If a
// killed container refuses no connections, the proxy reports no suspicion that would limit this.
func (d *Detector) livenessEvidence(master *cluster.DB) string {
	since := d.State.Probe.Since
	if d.State.Keepers[master.Spec.KeeperUID].Container == ContainerEnded {
		since = since.Add(MaxStoreLatency)
	}
	for _, uid := range cluster.SortedKeys(d.State.Proxies) {
		p := d.State.Proxies[uid]
		received := p.HeartbeatAt.Add(-p.Info.MasterSeen)
		switch {
		case p.Info.MasterSeen == 0 || received <= since:
		case p.Info.Suspect != master.UID:
			return "proxy " + uid + " has received data from it since"
		case !d.Timer.Expired(received.Add(PingTimeout)):
			return "proxy " + uid + " has just received data from it"
		}
	}

	// A standby reports at once that it has lost its master. Otherwise its last report counts until
	// it misses two heartbeats or a ping.
	recently := d.Timer.Now.Add(-2 * d.Settings.SleepInterval.Duration)
	if uid := d.streamingStandby(master, min(d.State.Probe.Since, recently)); uid != "" {
		return "standby " + uid + " streams from it"
	}
	return ""
}

// streamingStandby returns a standby that has reported after since that it streams from the
// master, or "".
func (d *Detector) streamingStandby(master *cluster.DB, since mono.Time) string {
	for _, uid := range cluster.SortedKeys(d.Data.DBs) {
		db := d.Data.DBs[uid]
		reported := d.State.Keepers[db.Spec.KeeperUID].HeartbeatAt > since
		if reported && d.reportsStreamingFrom(db, master) && !d.PingTimedOut(db.Spec.KeeperUID) {
			return uid
		}
	}
	return ""
}

func (d *Detector) reportsStreamingFrom(standby, master *cluster.DB) bool {
	follow, report := standby.Spec.FollowConfig, d.State.Report(standby)
	followsMaster := follow != nil && follow.DBUID == master.UID
	return followsMaster && report != nil && report.ReceiverUp
}

// PingTimedOut reports whether a standby's keeper was pinged during the probe and has not answered
// in time.
func (d *Detector) PingTimedOut(keeperUID string) bool {
	pingedAt := d.State.Probe.StandbyPings[keeperUID] // zero if it was not pinged
	return d.State.Keepers[keeperUID].HeartbeatAt < pingedAt && d.Timer.Expired(pingedAt.Add(PingTimeout))
}
