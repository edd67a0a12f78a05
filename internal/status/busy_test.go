package status_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// Ordinary work can cause each of these symptoms, and replacing the instance or its data would only add an outage.
func TestBusyInstanceIsNotAdvisedToBeReplaced(t *testing.T) {
	samplesTimeOut := func(uid string) func(*fixture) {
		return func(s *fixture) {
			s.postgres(uid).Healthy = false
			s.postgres(uid).SamplesTimeOut = true
		}
	}
	loginsQueue := func(probe cluster.Probe) func(*fixture) {
		return func(s *fixture) {
			for uid, p := range s.Proxies {
				p.Clients, p.Waiting, p.Unanswered, p.Probe = 20, 90, "db0", probe
				s.Proxies[uid] = p
			}
		}
	}

	for name, tt := range map[string]struct {
		setup    func(*fixture)
		want     []event.Code
		replaces bool
	}{
		"the master's samples time out": {samplesTimeOut("keeper0"), []event.Code{event.PostgresDown}, false},
		"a standby's samples time out":  {samplesTimeOut("keeper2"), []event.Code{event.PostgresDown}, false},
		"a standby is not ready, and its keeper sees no cause": {func(s *fixture) {
			s.postgres("keeper2").Healthy = false
		}, []event.Code{event.PostgresDown}, false},
		"a switchover is rolled back": {func(s *fixture) {
			s.Switchover = &cluster.Switchover{Master: "db0", Target: "db1", Phase: cluster.RollingBack}
			s.postgres("keeper0").Healthy = false
		}, []event.Code{event.PostgresDown}, false},
		"a switchover shuts the master down": {func(s *fixture) {
			s.Switchover = &cluster.Switchover{Master: "db0", Target: "db1", Phase: cluster.Stopping}
			s.postgres("keeper0").Login = cluster.Login{Failure: cluster.LoginFails, Error: "shutting down"}
		}, []event.Code{event.LoginsFail}, false},
		"logins wait for a catalog": {func(s *fixture) {
			s.postgres("keeper0").Login = cluster.Login{Failure: cluster.LoginFails, TimedOut: true}
		}, []event.Code{event.LoginsFail}, false},
		"pools open all their sessions at once": {
			loginsQueue(cluster.Probe{DB: "db0", Result: cluster.ProbeAdmitted}), nil, false,
		},
		"but not if the probe fails": {
			loginsQueue(cluster.Probe{DB: "db0", Result: cluster.ProbeFailed}), []event.Code{event.MasterUnreachable}, false,
		},
		"nor if the next probe hangs": {
			loginsQueue(cluster.Probe{DB: "db0", Result: cluster.ProbeAdmitted, Age: time.Minute}),
			[]event.Code{event.MasterUnreachable}, false,
		},
		"clients wait, but no connection has failed": {func(s *fixture) {
			for uid, p := range s.Proxies {
				p.Clients, p.Waiting = 0, 12
				s.Proxies[uid] = p
			}
		}, []event.Code{event.MasterUnreachable}, false},
		"the master was cut off during a login": {func(s *fixture) {
			for uid, p := range s.Proxies {
				p.Unanswered, p.MasterSeen = "db0", time.Minute
				s.Proxies[uid] = p
			}
		}, []event.Code{event.MasterUnreachable}, true},
		"the proxies can't connect": {func(s *fixture) {
			for uid, p := range s.Proxies {
				p.Unreachable = "db0"
				s.Proxies[uid] = p
			}
		}, []event.Code{event.MasterUnreachable}, true},
	} {
		s := newFixture()
		tt.setup(s)

		var got []event.Code
		var replaces bool
		for _, p := range s.build().Problems {
			got = append(got, p.Code)
			replaces = replaces || slices.ContainsFunc(p.Remedy, func(a event.Action) bool {
				return strings.Contains(a.Command, "failkeeper") || strings.Contains(a.Command, "reinit")
			})
		}
		if !slices.Equal(got, tt.want) || replaces != tt.replaces {
			t.Errorf("%s: got %v, replacement advised: %t; want %v, %t", name, got, replaces, tt.want, tt.replaces)
		}
	}
}
