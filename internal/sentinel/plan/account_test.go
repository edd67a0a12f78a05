package plan

import (
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
)

func TestTheAccountOfAnElectionTellsHowOthersStood(t *testing.T) {
	for _, tt := range []struct {
		name string
		sync bool
		is   func(*stage)
		want string
	}{
		{"equal", false, func(*stage) {}, "could have been elected too"},
		{"sick", false, func(s *stage) { s.b.Status.Healthy = false }, "it was not healthy"},
		{"not converged", false, func(s *stage) { s.b.Generation++ }, "it had not applied its last change"},
		{"never master", false, func(s *stage) { no := false; s.cd.Keepers["kb"].Status.CanBeMaster = &no }, "its keeper can't have the master"},
		{"forked", false, func(s *stage) { s.Forked = []string{"b"} }, "despite the same number"},
		{"of other data", false, func(s *stage) { s.b.Status.SystemID = "2" }, "its data had diverged"},
		{"far behind", false, func(s *stage) { s.m.Status.XLogPos, s.a.Status.XLogPos = 10e6, 10e6 }, "lagged more than maxStandbyLag allows"},
		{"not in sync", true, func(s *stage) { s.m.Status.SynchronousStandbys = []string{"a"} }, "not known to have every acknowledged commit"},
	} {
		s := newStage(tt.sync)
		tt.is(s)
		a := s.accountOfElection(s.a, s.m)
		if len(a.Facts) != 2 || !strings.HasPrefix(a.Facts[0], "ka had WAL up to ") || !strings.HasPrefix(a.Facts[1], "kb had WAL up to 0/3E8 and ") ||
			!strings.HasSuffix(a.Facts[1], tt.want) && !strings.Contains(a.Facts[1], tt.want) || a.Synchronous != tt.sync {
			t.Errorf("%s: %+v, want %q", tt.name, a, tt.want)
		}
	}
	for last, behind := range map[wal.LSN]uint64{1500: 500, 1000: 0, 900: 0} {
		s := newStage(false)
		s.m.Status.XLogPos = last
		if a := s.accountOfElection(s.a, s.m); a.Behind != behind {
			t.Errorf("a, at 1000, is %d bytes behind a master that was last seen at %d, want %d", a.Behind, last, behind)
		}
	}
	s := newStage(false)
	s.m.Status.TimelineID, s.b.Status.TimelineID, s.says(s.b).TimelineID = 2, 2, 2
	if a := s.accountOfElection(s.b, s.m); !strings.HasSuffix(a.Facts[1], "another standby had more") {
		t.Errorf("of a standby that had not followed the last master, as the elected one had, is told: %q", a.Facts[1])
	}
}

func TestAnElectionIsCompleteAfterAnOrderlyShutdown(t *testing.T) {
	stopped := func(edit func(*cluster.Handover)) func(*stage) {
		return func(s *stage) {
			h := cluster.Handover{Attempt: "1", Stopped: true, Position: 1000}
			edit(&h)
			s.Switchover = &cluster.Switchover{Attempt: "1", Master: "m"}
			s.keeper(s.m, func(k *keeperSight) { k.info.Handover = &h })
		}
	}
	ask(t, []question{{name: "the new master has all of the old one", ready: stopped(func(*cluster.Handover) {}), ask: func(s *stage) bool { return s.accountOfElection(s.a, s.m).Complete }, want: true, turns: []turn{
		{"not without a switchover", func(s *stage) { s.Switchover = nil }},
		{"the old one only made its checkpoint", stopped(func(h *cluster.Handover) { h.Stopped = false })},
		{"it was shut down in an earlier attempt", stopped(func(h *cluster.Handover) { h.Attempt = "0" })},
		{"the last record is missing", stopped(func(h *cluster.Handover) { h.Position = 1001 })},
	}}})
}

func TestWhatIsToldOfAFailedMaster(t *testing.T) {
	const refused = "that its connections were refused"
	proxy := func(edit func(*proxySight)) func(*stage) {
		return func(s *stage) { s.proxy(func(p *proxySight) { p.info.Suspect = "m"; edit(p) }) }
	}
	for _, tt := range []struct {
		name         string
		is           func(*stage)
		tells, hides string
	}{
		{"its PostgreSQL seemed well", func(*stage) {}, "its keeper last reported 100ms earlier", "PostgreSQL"},
		{"its PostgreSQL hung", func(s *stage) { s.says(s.m).Healthy = false }, "reported that PostgreSQL had not answered for", "failed to start"},
		{"its keeper was silent since the sentinel first looked", func(s *stage) { s.keeper(s.m, func(k *keeperSight) { k.proven = false }) }, "had not reported for at least 100ms", "last reported"},
		{"its death was confirmed", func(s *stage) { s.mem.deathProbe = deathProbe{db: "m", dead: true, began: cutAt} }, "did not answer a ping", ""},
		{"its death is confirmed now", func(s *stage) { s.out.Death = true }, "did not answer a ping", ""},
		{"a proxy was refused", proxy(func(*proxySight) {}), refused, ""},
		{"a proxy that has gone was refused once", proxy(func(p *proxySight) { p.present = false }), "", refused},
		{"a proxy that may have died long ago was refused", proxy(func(p *proxySight) { p.proven = false }), "", refused},
		{"a proxy has no clients", proxy(func(p *proxySight) { p.info.Suspect = "" }), "", "proxy"},
		{"a standby had lost it", func(*stage) {}, "standby ka reported 100ms earlier that it received nothing", "streaming"},
		{"a standby may have died long ago", func(s *stage) { s.keeper(s.a, func(k *keeperSight) { k.proven = false }) }, "standby kb", "standby ka"},
		{"a standby has other data yet", func(s *stage) { s.keeper(s.a, silent) }, "standby kb", "standby ka"},
	} {
		s := newStage(false)
		tt.is(s)
		got := strings.Join(s.accountOfFailure(s.m).Facts, "; ")
		if !strings.Contains(got, tt.tells) || tt.hides != "" && strings.Contains(got, tt.hides) {
			t.Errorf("%s: told is %q, want %q and not %q", tt.name, got, tt.tells, tt.hides)
		}
	}
}

// "stolonctl history" derives from these times how long clients had no master.
func TestSinceWhenAMasterHasFailed(t *testing.T) {
	suspects := func(db func(*stage) *cluster.DB, since time.Duration) func(*stage) {
		return func(s *stage) { s.keeper(db(s), func(k *keeperSight) { k.info.Suspect, k.suspect = "m", since }) }
	}
	a, b := func(s *stage) *cluster.DB { return s.a }, func(s *stage) *cluster.DB { return s.b }
	fails := func(since time.Duration) func(*stage) {
		return func(s *stage) { s.sight(s.m, func(d *dbSight) { d.failing, d.failingSince = true, since }) }
	}
	never := time.Duration(-1)
	for _, tt := range []struct {
		name        string
		is          []func(*stage)
		heard, lost time.Duration // by the sentinel's clock
	}{
		{"its keeper fell silent", nil, cutAt, never},
		{"its keeper reported that PostgreSQL was down", []func(*stage){fails(cutAt - 3*time.Second)}, cutAt - 3*time.Second, never},
		{"its PostgreSQL was down once, and well again", []func(*stage){fails(cutAt - 3*time.Second), func(s *stage) { s.sight(s.m, func(d *dbSight) { d.failing = false }) }}, cutAt, never},
		{"it is down by order since its last report", []func(*stage){fails(cutAt + 1)}, cutAt, never},
		{"nobody has heard of it", []func(*stage){func(s *stage) { s.keeper(s.m, func(k *keeperSight) { k.proven = false }) }}, never, never},
		{"two lost it, one after the other", []func(*stage){suspects(a, cutAt-2), suspects(b, cutAt-1)}, cutAt, cutAt - 2},
		{"two lost it, the other way round", []func(*stage){suspects(a, cutAt-1), suspects(b, cutAt-2)}, cutAt, cutAt - 2},
		{"one lost it for a moment long ago, and died itself", []func(*stage){suspects(a, time.Second), func(s *stage) { s.cd.Keepers["ka"].Status.Healthy = false }}, cutAt, never},
	} {
		s := newStage(false)
		s.Wall = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
		for _, is := range tt.is {
			is(s)
		}
		at := func(t time.Duration) time.Time {
			if t == never {
				return time.Time{}
			}
			return s.Wall.Add(t - s.Now)
		}
		if got := s.accountOfFailure(s.m); !got.Heard.Equal(at(tt.heard)) || !got.Lost.Equal(at(tt.lost)) {
			t.Errorf("%s: last known to be well %s, lost %s; want %s and %s", tt.name, got.Heard, got.Lost, at(tt.heard), at(tt.lost))
		}
	}
}

func TestAMasterThatWasStoppedTakesNothingWithIt(t *testing.T) {
	for _, tt := range []struct {
		down, replayed wal.LSN
		want           bool
	}{{1000, 1001, true}, {1000, 1000, false}, {0, 1001, false}} {
		s := newStage(false)
		s.keeper(s.m, func(k *keeperSight) { k.info.ShutDownAt = tt.down })
		s.says(s.a).ReplayPos = tt.replayed
		if a := s.accountOfElection(s.a, s.m); a.Complete != tt.want {
			t.Errorf("shut down at %s, replayed up to %s: complete %t", tt.down, tt.replayed, a.Complete)
		}
	}
}

func TestWhyAMasterIsUnhealthy(t *testing.T) {
	for want, is := range map[string]func(*stage){
		"the master's keeper is silent":                      func(s *stage) { s.keeperOf(s.m).Status.Healthy = false },
		"the master's keeper was stopped":                    func(s *stage) { s.keeperOf(s.m).Status.Healthy, s.keeperOf(s.m).Status.Ended = false, cluster.Stopped },
		"the master's PostgreSQL does not start":             func(s *stage) { s.says(s.m).StartFailures = cluster.MaxStartFailures },
		"the master's PostgreSQL was killed for a drill":     func(s *stage) { s.says(s.m).StartFailures, s.says(s.m).Killed = cluster.MaxStartFailures, true },
		"the master's PostgreSQL does not answer":            func(*stage) {},
		"the master's keeper can't log in to PostgreSQL":     func(s *stage) { s.says(s.m).LoginError = "no role" },
		"the master's PostgreSQL answers no new connections": func(s *stage) { s.says(s.m).Hung = true },
	} {
		s := newStage(false)
		s.m.Status.Healthy = false
		is(s)
		if got := s.masterFailed(s.m); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// What an operator ordered isn't told as PostgreSQL's fault.
func TestADrillIsToldAsADrill(t *testing.T) {
	s := newStage(false)
	s.sight(s.m, func(d *dbSight) { d.failing = true })
	s.says(s.m).Healthy, s.says(s.m).StartFailures, s.says(s.m).Killed = false, cluster.MaxStartFailures, true
	s.recordDB(s.m)
	if len(s.out.Events) != 1 || s.out.Events[0].Why != "its keeper killed PostgreSQL for a drill" {
		t.Errorf("it tells %+v", s.out.Events)
	}
	if a := s.accountOfFailure(s.m); a.Facts[1] != "its keeper reported that it had killed PostgreSQL for a drill" {
		t.Errorf("the account has %q", a.Facts)
	}
}

func TestTheAccountOfAFailureTellsWhoSawWhat(t *testing.T) {
	s := newStage(false)
	s.Wall = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	s.keeper(s.m, func(k *keeperSight) { k.since -= 3 * time.Second })
	s.says(s.m).Healthy, s.says(s.m).StartFailures, s.says(s.m).StartError = false, 2, "no space"
	s.says(s.a).ReceiverUp = true
	s.keeper(s.b, func(k *keeperSight) { k.info.Suspect, k.suspect = "m", cutAt })
	s.mem.proxies["p"] = proxySight{present: true, proven: true, since: cutAt, info: cluster.ProxyInfo{MasterSeen: time.Second}}
	s.mem.proxies["q"] = proxySight{present: true, proven: true, since: cutAt, info: cluster.ProxyInfo{Suspect: "m"}, suspect: cutAt - time.Second}
	a := s.accountOfFailure(s.m)
	want := []string{
		"its keeper last reported 3.1s earlier",
		"its keeper reported that PostgreSQL had failed to start 2 times: no space",
		"proxy p last connected to it or received data from it 1.1s earlier",
		"proxy q reported 100ms earlier that its connections were refused",
		"standby ka reported 100ms earlier that its connection to the master was open",
		"standby kb reported 100ms earlier that it had lost the master, and that its connections were refused",
	}
	if !slices.Equal(a.Facts, want) || !a.Heard.Equal(s.Wall.Add(-3100*time.Millisecond)) || !a.Lost.Equal(s.Wall.Add(-1100*time.Millisecond)) {
		t.Errorf("got %q, heard %s, lost %s; want %q", a.Facts, a.Heard, a.Lost, want)
	}
	s.out.Death = true
	if a := s.accountOfFailure(s.m); a.Facts[2] != "its keeper did not answer a ping for 500ms, and its PostgreSQL refused the sentinel's connections" {
		t.Errorf("of a confirmed death it tells %q", a.Facts)
	}
	s.mem = ContainerIs(s.mem, "km", s.mem.keepers["km"].info.BootUUID, ContainerSuspected, cutAt-2*time.Second)
	s.mem = ContainerIs(s.mem, "km", s.mem.keepers["km"].info.BootUUID, ContainerEnded, cutAt)
	if a := s.accountOfFailure(s.m); a.Facts[2] != "its container had ended, according to its lifeline, and its keeper did not answer a ping for 500ms" || !a.Lost.Equal(s.Wall.Add(-2100*time.Millisecond)) {
		t.Errorf("of a container that has ended it tells %q, lost %s", a.Facts, a.Lost)
	}
	s.out.Death = false
	s.says(s.m).StartFailures = 0
	if a := s.accountOfFailure(s.m); !strings.HasPrefix(a.Facts[1], "its keeper reported that PostgreSQL had not answered for ") {
		t.Errorf("of one that hangs: %q", a.Facts)
	}
	s.says(s.m).Hung = true
	if a := s.accountOfFailure(s.m); !strings.HasPrefix(a.Facts[1], "its keeper reported that PostgreSQL had answered no new connections for ") {
		t.Errorf("of one that goes on with the connections it has: %q", a.Facts)
	}
	s.keeper(s.m, func(k *keeperSight) { k.info.Stopping = true })
	s.mem.proxies["p"] = proxySight{present: true, proven: true, since: cutAt, info: cluster.ProxyInfo{Unanswered: "m"}}
	if a := s.accountOfFailure(s.m); !a.Stopped || a.Facts[0] != "its keeper was stopped normally 3.1s earlier, and not started again" ||
		a.Facts[1] != "proxy p reported 100ms earlier that it accepted connections, but did not answer" {
		t.Errorf("of a keeper that was stopped: %q", a.Facts)
	}
	for i := range 20 {
		s.mem.proxies[strings.Repeat("x", i+1)] = s.mem.proxies["q"]
	}
	if a := s.accountOfFailure(s.m); len(a.Facts) != 13 || a.Facts[12] != "13 more" {
		t.Errorf("with many proxies there are %d facts, the last one %q", len(a.Facts), a.Facts[len(a.Facts)-1])
	}
}
