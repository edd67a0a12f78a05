package plan

import (
	"maps"
	"strconv"
	"time"

	"stolon/internal/cluster"
)

// Failure is a way in which the master's machine can fail.
type Failure int

const (
	Killed  Failure = iota // the keeper and PostgreSQL die, and the machine refuses connections
	Silence                // the machine no longer answers at all
)

// Forecast is the result of a simulated failure of the master.
type Forecast struct {
	DB, Keeper string        // the elected DB; "" for none
	After      time.Duration // from now to the election
	Behind     uint64        // bytes of the master's WAL that it lacked according to the last reports
	Why        string        // why no DB is elected, and what an operator can do
}

// mostPasses is the largest number of passes of an election, not counting those that only wait.
const mostPasses = 200

// Foresee returns what would happen if the master failed now. It has no rules of its own: it
// simulates the failure and calls Next, as the leading sentinel would. silent has the keepers and
// proxies, by UID, that no longer report, and for how long.
func Foresee(in Input, silent map[string]time.Duration, how Failure) Forecast {
	master := in.Data.Master()
	if master == nil || in.Data.Cluster.Status.Phase != cluster.Normal {
		return Forecast{Why: "the cluster has no master yet"}
	}
	if in.Pause != nil {
		return Forecast{Why: "the cluster is paused"}
	}
	p := newPlay(in, silent, how)
	begin := p.in.Now
	set := in.Data.Cluster.Spec.Settings()
	waits := (set.FailInterval.Duration + oldProxyGrace(set.ProxyTimeout.Duration)) / set.SleepInterval.Duration
	for range mostPasses + int(waits) {
		p.publishReports()
		p.mem = Observe(p.mem, p.in.View, p.in.Now, true)
		d := Next(p.in, p.mem)
		if d.WhyNotReplaced != "" {
			return Forecast{Why: d.WhyNotReplaced}
		}
		if d.Data == nil {
			p.carryOut(d)
			continue
		}
		if d.Death {
			p.mem = DeathRecorded(p.mem)
		}
		p.in.Data = d.Data
		p.in.write(d.Ext)
		if db := d.Data.Master(); db.UID != master.UID {
			last := d.Data.DBs[master.UID].Status.XLogPos
			return Forecast{DB: db.UID, Keeper: db.Spec.KeeperUID, After: p.in.Now - begin, Behind: uint64(last - min(last, db.Status.XLogPos))}
		}
		p.pass(time.Millisecond)
	}
	return Forecast{Why: "no election would succeed"}
}

// play is a simulated cluster whose master fails.
type play struct {
	in     Input
	mem    Memory
	master *cluster.DB
	silent map[string]time.Duration
	how    Failure
	begin  *cluster.ClusterData
	word   *cluster.PostgresState // the master's last report
	passes int
}

func newPlay(in Input, silent map[string]time.Duration, how Failure) *play {
	p := &play{in: in, begin: in.Data, master: in.Data.Master(), silent: silent, how: how}
	p.in.Data, p.in.Keepers, p.in.Proxies = in.Data.Clone(), maps.Clone(in.Keepers), maps.Clone(in.Proxies)
	p.in.Request, p.in.Switchover, p.in.Scheduled, p.in.Reinit = nil, nil, nil, nil
	p.in.Data.Cluster.Spec.SwitchoverOnDegraded, p.in.Data.Cluster.Spec.FailbackWindow = new(bool), new(string)
	for _, k := range p.in.Data.Keepers {
		k.Status.ForceFail = false
	}
	p.in.Now = 1000 * time.Hour
	p.in.NewUID, p.in.Pick = func() string { return "foreseen" }, func(int) int { return 0 }
	// After the read of an empty store, everything that appears counts as a sign of life.
	p.mem = Observe(Memory{}, View{}, p.in.Now, true)
	p.mem = Observe(p.mem, p.in.View, p.in.Now, true)
	for uid, s := range p.mem.keepers {
		s.since -= silent[uid]
		p.mem.keepers[uid] = s
	}
	for uid, s := range p.mem.proxies {
		s.since -= silent[uid]
		p.mem.proxies[uid] = s
	}
	p.word = p.mem.report(p.master)
	return p
}

// pass lets time pass.
func (p *play) pass(d time.Duration) {
	p.in.Now += d
	p.in.Wall = p.in.Wall.Add(d)
}

// carryOut simulates the effect of a decision that has nothing to write, or that waits.
func (p *play) carryOut(d Decision) {
	switch {
	case d.Probe != nil && d.Probe.Ping != nil:
		p.mem = PingWritten(p.mem, *d.Probe, p.in.Now)
		p.pass(time.Millisecond)
	case d.Probe != nil:
		p.mem = Dialled(p.mem, p.how == Killed, p.in.Now)
		p.pass(time.Millisecond)
	default:
		wait := p.in.Data.Cluster.Spec.Settings().SleepInterval.Duration
		if d.Wake != 0 {
			wait = min(wait, d.Wake-p.in.Now)
		}
		p.pass(wait)
	}
}

// publishReports simulates the reports of all processes except the master and the silent ones,
// which do what the cluster data says.
func (p *play) publishReports() {
	p.passes++
	p.in.Newest++
	suspect := ""
	if p.how == Killed {
		suspect = p.master.UID
	}
	infoUID := "foreseen" + strconv.Itoa(p.passes)
	for uid, info := range p.in.Keepers {
		if _, silent := p.silent[uid]; silent || uid == p.master.Spec.KeeperUID {
			continue
		}
		info.InfoUID = infoUID
		if info.Features.Has(cluster.Ping) {
			info.Suspect = suspect
		}
		if info.PostgresState != nil {
			info.PostgresState = p.orphaned(*info.PostgresState)
		}
		p.in.Keepers[uid] = info
	}
	for uid, info := range p.in.Proxies {
		if _, silent := p.silent[uid]; silent {
			continue
		}
		info.InfoUID, info.Generation, info.MasterSeen, info.Unanswered = infoUID, p.in.Data.Proxy.Generation, 0, ""
		if info.Features.Has(cluster.AtomicCheck) {
			info.Suspect = suspect
		}
		p.in.Proxies[uid] = info
	}
}

// orphaned returns the report of a standby that has lost its master. It uses the position that
// the master reported for the standby, because two reports are from two moments.
func (p *play) orphaned(st cluster.PostgresState) *cluster.PostgresState {
	st.ReceiverUp = false
	if is := p.in.Data.DBs[st.UID]; is != nil && st.Generation == p.begin.DBs[st.UID].Generation {
		st.Generation = is.Generation
	}
	if p.word != nil && st.TimelineID == p.word.TimelineID {
		st.XLogPos = max(st.XLogPos, p.word.Flushed[st.UID])
		st.ReplayPos = max(st.ReplayPos, st.XLogPos)
	}
	return &st
}
