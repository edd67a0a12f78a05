//go:build integration

package crashpoints

import (
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"stolon/tests/crashpoints/intercept"
	"stolon/tests/lib/harness"
)

// isPeriodic reports whether a keeper repeats the call whatever else it does. Only the first time is a point.
func isPeriodic(call string) bool { return call == "Save-reached" || call == "RemoveIfEmpty" }

// A callServer receives the calls of a trial's keepers. Between begin and end, it records them as points, and executes
// the crash.
type callServer struct {
	t       *testing.T
	address string
	crash   crash

	mu      sync.Mutex
	roles   map[string]*harness.Keeper // nil unless it records
	counts  map[string]int
	points  []point
	crashed *harness.Keeper
}

func startCallServer(t *testing.T, c crash) *callServer {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &callServer{t: t, address: listener.Addr().String(), crash: c, counts: map[string]int{}}

	var handlers sync.WaitGroup
	handlers.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			handlers.Go(func() { s.handle(conn) })
		}
	})
	t.Cleanup(func() {
		listener.Close()
		handlers.Wait()
	})
	return s
}

func (s *callServer) handle(conn net.Conn) {
	defer conn.Close()
	var call intercept.Call
	if json.NewDecoder(conn).Decode(&call) != nil {
		return // the keeper was killed
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for role, k := range s.roles {
		if k.UID != call.Keeper {
			continue
		}
		name := role + "-" + call.Name
		s.counts[name]++
		if isPeriodic(call.Name) && s.counts[name] > 1 {
			return
		}
		p := point{name: fmt.Sprintf("%s-%d", name, s.counts[name]), postgresRuns: k.Postmaster() != 0}
		s.points = append(s.points, p)
		if p.name == s.crash.point {
			s.kill(k, call.PID)
		}
	}
}

func (s *callServer) kill(k *harness.Keeper, pid int) {
	s.t.Logf("crash of %s after %v", k.UID, s.points)
	if s.crash.victim != postgresOnly {
		if err := unix.Kill(pid, unix.SIGKILL); err != nil {
			s.t.Errorf("kill %s: %v", k.UID, err)
		}
		s.crashed = k
	}
	if s.crash.victim != keeperOnly && k.KillAllOfPostgres() {
		s.crashed = k
	}
}

// begin starts the recording of the keepers, which are given by role.
func (s *callServer) begin(roles map[string]*harness.Keeper) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.roles = roles
}

// end ends the recording. No crash follows.
func (s *callServer) end() { s.begin(nil) }

// crashedKeeper returns the keeper whose call was the point of the crash, or nil.
func (s *callServer) crashedKeeper() *harness.Keeper {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.crashed
}

func (s *callServer) hasCrashed() bool { return s.crashedKeeper() != nil }

// recorded returns the points of each role in the order of their calls.
func (s *callServer) recorded() []point {
	s.mu.Lock()
	defer s.mu.Unlock()
	role := func(p point) string { return strings.Split(p.name, "-")[0] }
	return slices.SortedStableFunc(slices.Values(s.points), func(a, b point) int {
		return strings.Compare(role(a), role(b))
	})
}
