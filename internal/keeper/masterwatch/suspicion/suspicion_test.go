package suspicion

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
)

const ms = time.Millisecond

var timing = Timing{Silence: 3 * time.Second, FailInterval: 20 * time.Second}

// at returns the instant that is d after the fault of a test.
func at(d time.Duration) mono.Time { return mono.Time(time.Hour + d) }

func TestEvidence(t *testing.T) {
	const alive = cluster.SuspicionCause("")
	keeper := func(c KeeperConnection) func(*Evidence) { return func(e *Evidence) { e.SetKeeperConnection(c) } }
	sample := func(s Standby) func(*Evidence) { return func(e *Evidence) { e.RecordSample(s) } }
	closed := func(e *Evidence) { e.SessionEnded(true) }
	answered := func(e *Evidence) { e.ConnectAnswered(at(0), at(ms)) }
	probed := func(e *Evidence) { e.NextProbes(at(time.Second), timing) }
	foreign := func(e *Evidence) { e.LoginFailed(true) }
	accepted := func(e *Evidence) { e.Accepted(at(0)) }
	rejected := func(e *Evidence) { e.LoginFailed(false) }
	before := sample(Standby{Began: at(-ms), Streaming: true, Position: 1})
	first := sample(Standby{Began: at(ms), Streaming: true, Position: 2})
	second := sample(Standby{Began: at(2 * ms), Streaming: true, Position: 3})

	type events = []func(*Evidence)
	for name, tt := range map[string]struct {
		events events // after a ping was sent
		want   cluster.SuspicionCause
	}{
		"no answer":                   {nil, cluster.CauseSilent},
		"both killed":                 {events{keeper(ClosedByPeer), closed}, cluster.CauseExited},
		"only the keeper killed":      {events{keeper(ClosedByPeer)}, cluster.CauseSilent},
		"only PostgreSQL killed":      {events{keeper(Established), closed}, cluster.CauseSilent},
		"killed with a blocked port":  {events{closed}, cluster.CauseRefused},
		"only the session terminated": {events{keeper(ClosedByPeer), closed, accepted}, cluster.CauseSilent},
		"login rejected":              {events{closed, rejected, answered}, alive},
		"another server":              {events{closed, foreign, probed, accepted, answered}, cluster.CauseRefused},
		"refused while streaming":     {events{before, closed, (*Evidence).Refused}, alive},
		"WAL from before the ping":    {events{before, first}, cluster.CauseSilent},
		"WAL after the ping":          {events{before, first, second}, alive},
	} {
		var e Evidence
		e.LoggedIn(at(-time.Second))
		if probes, _ := e.NextProbes(at(0), timing); probes != (Probes{Ping: true}) {
			t.Fatalf("probes = %+v, want a ping", probes)
		}
		for _, event := range tt.events {
			event(&e)
		}
		if got := e.Loss().Cause; got != tt.want {
			t.Errorf("%s: cause = %q, want %q", name, got, tt.want)
		}
	}
}

func TestRejectedLoginsBackOff(t *testing.T) {
	var e Evidence
	logins := 0
	for now := at(0); now < at(10*time.Minute); {
		probes, next := e.NextProbes(now, timing)
		if probes.Connect {
			e.ConnectAnswered(now, now)
		}
		if probes.Login {
			logins++
			e.LoginFailed(false)
		}
		now = next
	}
	if logins < 10 || logins > 15 {
		t.Errorf("%d logins in 10 minutes, want 10 to 15", logins)
	}
}

// Each connection costs the master a fork, so connections at a fixed rate would keep a slow master overloaded.
func TestSlowMasterGetsOneConnectionAtATime(t *testing.T) {
	var e Evidence
	connections := 0
	for now := at(0); now < at(10*timing.ProbeTimeout()); {
		e.ProbeNow() // as for each suspicion of another keeper
		probes, next := e.NextProbes(now, timing)
		if probes.Connect {
			connections++
			e.Accepted(now)
		}
		if !probes.IsProbing() || e.Loss().Since != at(0) || e.Unreachable(timing) {
			t.Fatalf("after %v: probes = %+v, loss = %+v, unreachable = %v; want a master that is only silent",
				now.Sub(at(0)), probes, e.Loss(), e.Unreachable(timing))
		}
		now = next
	}
	if connections != 10 {
		t.Errorf("%d connections within 10 timeouts, want 10", connections)
	}
}

func TestWaitingConnectionDoesNotHideNews(t *testing.T) {
	for name, event := range map[string]func(*Evidence){
		"answer":             func(e *Evidence) { e.ConnectAnswered(at(0), at(ms)) },
		"reset":              (*Evidence).Refused,
		"end of the session": func(e *Evidence) { e.SessionEnded(true) },
	} {
		var e Evidence
		_, next := e.NextProbes(at(0), timing)
		e.Accepted(at(0))
		event(&e)
		if probes, _ := e.NextProbes(next, timing); !probes.Connect {
			t.Errorf("%s: probes = %+v, want a new connection", name, probes)
		}
	}
}

// counterRun is a Counter and its store, while the master is lost from the instant at(0).
type counterRun struct {
	cause cluster.SuspicionCause
	// The store is down until outage, and each suspicion is refuted until refuteUntil.
	outage, refuteUntil time.Duration
	roundTrip           time.Duration
	// duplicate applies the first write twice.
	duplicate bool
	// deletedAt, if not zero, is when the record is deleted, and restored by a repetition of the first write.
	deletedAt time.Duration

	counter  Counter
	count    int
	revision int64
	calls    int
}

// confirm returns when the third suspicion is stored.
func (r *counterRun) confirm() time.Duration {
	d := time.Duration(0)
	for ; d < time.Hour; d += ms {
		if d < r.refuteUntil {
			r.count = 0
		}
		if d == r.deletedAt && d > 0 {
			r.counter.Deleted()
			r.revision++
		}
		call, _ := r.counter.Next(at(d), Loss{Since: at(0), Cause: r.cause, RoundTrip: r.roundTrip}, 1, timing)
		if call.Kind != NoCall {
			r.execute(call, d)
		}
		if r.count == cluster.ConfirmedCount {
			break
		}
		r.counter.ProbeSent(at(d))
	}
	return d
}

func (r *counterRun) execute(call Call, d time.Duration) {
	r.calls++
	switch {
	case d < r.outage:
		r.counter.Failed(at(d), false)
	case call.Kind == Read:
		r.counter.Stored(at(d), r.count, r.revision)
	case call.Previous != 0 && (r.count == 0 || call.Previous != r.revision):
		r.counter.Failed(at(d), true)
	default:
		r.count = call.Count
		r.revision++
		r.counter.Advanced(at(d), r.revision)
		if r.duplicate && call.Count == 1 {
			r.revision++
		}
	}
}

func TestCounter(t *testing.T) {
	const silent = cluster.CauseSilent
	for name, tt := range map[string]struct {
		run  counterRun
		want time.Duration
	}{
		"exited":          {counterRun{cause: cluster.CauseExited}, 100 * ms},
		"refused":         {counterRun{cause: cluster.CauseRefused}, 500 * ms},
		"silent":          {counterRun{cause: silent}, 3500 * ms},
		"duplicate write": {counterRun{cause: silent, duplicate: true}, 3500 * ms},
		"restored record": {counterRun{cause: silent, deletedAt: 1000 * ms}, 4250 * ms},
		"store election":  {counterRun{cause: silent, outage: 2000 * ms}, 3500 * ms},
		"store outage":    {counterRun{cause: silent, outage: time.Minute}, time.Minute + 10750*ms},
		"slow network":    {counterRun{cause: silent, roundTrip: time.Second}, 5000 * ms},
		"refuted once":    {counterRun{cause: silent, refuteUntil: 1000 * ms}, 11250 * ms},
		"left to proxies": {counterRun{cause: silent, refuteUntil: timing.Lasting()}, 21250 * ms},
	} {
		if got := tt.run.confirm(); got < tt.want || got > tt.want+10*ms {
			t.Errorf("%s: confirmed after %v, want %v", name, got, tt.want)
		}
	}
}

func TestUnreachable(t *testing.T) {
	var position wal.LSN
	receiveWAL := func(e *Evidence) {
		position++
		e.RecordSample(Standby{Began: e.probedAt, Streaming: true, Position: position})
	}

	for name, tt := range map[string]struct {
		interval   time.Duration // between the runs of the keeper, for 5 s
		afterProbe func(*Evidence)
		want       bool
	}{
		"packets are dropped":     {250 * ms, func(*Evidence) {}, true},
		"WAL still arrives":       {250 * ms, receiveWAL, true},
		"refused":                 {250 * ms, (*Evidence).Refused, true},
		"refused while streaming": {250 * ms, func(e *Evidence) { e.Refused(); receiveWAL(e) }, false},
		"PostgreSQL is frozen":    {250 * ms, func(e *Evidence) { e.Accepted(e.probedAt) }, false},
		"the keeper was paused":   {5 * time.Second, func(*Evidence) {}, false},
	} {
		var e Evidence
		for now := time.Duration(0); now <= 5*time.Second; now += tt.interval {
			e.NextProbes(at(now), timing)
			tt.afterProbe(&e)
			if !tt.want && e.Unreachable(timing) { // the sentinel acts on a single report
				t.Errorf("%s: unreachable after %v", name, now)
			}
		}
		if got := e.Unreachable(timing); got != tt.want {
			t.Errorf("%s: unreachable = %t, want %t", name, got, tt.want)
		}
		if e.ConnectAnswered(at(5*time.Second), at(6*time.Second)); e.Unreachable(timing) {
			t.Errorf("%s: unreachable after an answer", name)
		}
	}
}

func TestBrokenLinkCausesFewStoreCalls(t *testing.T) {
	run := counterRun{cause: cluster.CauseRefused, refuteUntil: 10 * time.Minute}
	run.confirm()
	if want := 3*120 + 10; run.calls > want {
		t.Errorf("%d calls in 10 minutes, want at most %d", run.calls, want)
	}
}

func TestSuspicionNeedsNewProbeAndIsWithdrawn(t *testing.T) {
	var c Counter
	loss := Loss{Since: at(0), Cause: cluster.CauseExited}
	c.Next(at(0), loss, 1, timing)
	c.Advanced(at(0), 1)
	if call, _ := c.Next(at(time.Minute), loss, 1, timing); call.Kind != NoCall {
		t.Errorf("call = %+v without a new probe, want none", call)
	}

	if call, _ := c.Next(at(time.Minute), Loss{}, 1, timing); call.Kind != Withdraw {
		t.Errorf("call = %+v after an answer, want a withdrawal", call)
	}
}

func TestConfirmedSuspicionFollowsMastersGeneration(t *testing.T) {
	run := counterRun{cause: cluster.CauseSilent}
	now := at(run.confirm())
	want := Call{Kind: Advance, Count: cluster.ConfirmedCount, Previous: run.revision}
	if got, _ := run.counter.Next(now, Loss{Since: at(0), Cause: run.cause}, 2, timing); got != want {
		t.Errorf("call = %+v, want %+v", got, want)
	}
}

func TestRefutationDoesNotWaitForAnotherOne(t *testing.T) {
	cd := cluster.New("c", &cluster.Spec{}, time.Time{})
	cd.DBs["a"] = &cluster.DB{UID: "a", Spec: &cluster.DBSpec{KeeperUID: "ka"}}
	master := Knowledge{KeeperUID: "ka", Data: cd}
	var r Refuter
	next := func(now time.Duration, want ...string) Deletion {
		t.Helper()
		got, _ := r.Next(at(now), master)
		if !slices.Equal(cluster.SortedKeys(got), want) {
			t.Errorf("at %v: got a deletion of %v, want %v", now, got, want)
		}
		return got
	}

	records := map[string]Record{"kb": {Suspicion: cluster.Suspicion{DB: "a", Count: 1}, Revision: 1}}
	r.Observe(at(0), records)
	first := next(0, "kb")
	next(0)

	records["kc"] = Record{DB: "a", Count: 1, Revision: 2}
	r.Observe(at(ms), records)
	next(ms, "kc")

	r.Finish(at(ms), first, false)
	next(ms+retryInterval, "kb")
}

func TestRefuter(t *testing.T) {
	cd := cluster.New("c", &cluster.Spec{}, time.Time{})
	cd.Cluster.Status.Master = "a"
	for _, uid := range []string{"a", "b", "c"} {
		cd.DBs[uid] = &cluster.DB{
			UID: uid, Spec: &cluster.DBSpec{KeeperUID: "k" + uid}, Status: cluster.DBStatus{Healthy: true},
		}
	}
	against := func(db string, lost time.Duration) Record {
		return Record{DB: db, Count: 1, Lost: lost, Revision: 1}
	}
	one := map[string]Record{"kb": against("a", time.Minute)}
	both := map[string]Record{"kb": against("a", time.Minute), "kc": against("a", time.Minute)}
	master := Knowledge{KeeperUID: "ka"}
	b, bc := []string{"kb"}, []string{"kb", "kc"}

	for name, tt := range map[string]struct {
		records map[string]Record
		known   Knowledge
		want    []string
	}{
		"master":           {one, master, b},
		"all have lost it": {both, master, bc},
		"former master":    {map[string]Record{"kb": against("c", 0)}, master, nil},
		"removed writer":   {map[string]Record{"kx": against("x", 0)}, master, []string{"kx"}},
		"heard before":     {one, Knowledge{KeeperUID: "kc", HeardAt: at(-ms)}, nil},
		"heard after":      {one, Knowledge{KeeperUID: "kc", HeardAt: at(0)}, b},
	} {
		var r Refuter
		tt.known.Data = cd
		r.Observe(at(0), tt.records)
		got, _ := r.Next(at(ms), tt.known)
		if !slices.Equal(cluster.SortedKeys(got), tt.want) {
			t.Errorf("%s: got %+v, want %+v", name, got, tt.want)
		}

		r.Finish(at(ms), got, true)
		if again, _ := r.Next(at(ms), tt.known); len(again) > 0 {
			t.Errorf("%s: %v are deleted twice", name, again)
		}
	}
}
