//go:build integration

package hostfaults

import (
	"slices"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/powercut"
)

// An overload is 80 bulk loads on the master that only compute, and so never commit.
type overload struct {
	*site
	gate  int // the backend for whose lock they wait until start
	loads []int
}

func prepareOverload(s *site) overload {
	s.writer.Stop() // its commits would show that the master serves
	proxy := s.Proxies[0].SQL()
	proxy.Query("create table bulk (n bigint)")
	gate := proxy.StartQuery("select pg_advisory_lock(1)")
	proxy.AwaitQuery(waitTimeout, "select count(*) from pg_locks where locktype = 'advisory'", "1")

	var loads []int
	for range 80 {
		loads = append(loads, proxy.StartQuery(`select pg_advisory_lock_shared(1);
			insert into bulk select count(*) from (select generate_series(1, 1e12::bigint)) as series`))
	}
	return overload{s, gate, loads}
}

// start lets the loads share 2 % of a processor with the rest of PostgreSQL. The keeper has no such limit: if it too
// got no processor for silenceTimeout, the machine would count as silent.
func (o overload) start() (end func()) {
	lift := powercut.LimitCPU(o.t, 2, append(o.master.ServerProcesses(""), o.master.Postmaster())...)
	end = sync.OnceFunc(func() {
		for _, pid := range o.master.ServerProcesses("") {
			if slices.Contains(o.loads, pid) {
				_ = unix.Kill(pid, unix.SIGTERM) // it may have exited
			}
		}
		lift()
	})
	o.t.Cleanup(end)

	if err := unix.Kill(o.gate, unix.SIGTERM); err != nil {
		o.t.Fatal(err)
	}
	return end
}

// The next master would get the same load (protocol.md F5).
func TestMasterStaysWhileItIsShortOfProcessorTime(t *testing.T) {
	t.Parallel()
	for name, synchronous := range map[string]bool{"synchronous": true, "asynchronous": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startSite(t, 3, harness.Spec{"synchronousReplication": synchronous})
			end := prepareOverload(s).start()

			harness.WantSameMaster(t, s.Cluster, 3*beyondFailInterval)
			s.AwaitProblem(waitTimeout, "status", "It is not replaced, because its successor would get the same load")

			end()
			s.AwaitHealthy(waitTimeout, 3)
			harness.WantSameMaster(t, s.Cluster, beyondFailInterval/4)
		})
	}
}

func TestOverloadedMasterThatHangsIsReplacedAfterOverloadTimeout(t *testing.T) {
	t.Parallel()
	s := startSite(t, 3, harness.Spec{"synchronousReplication": true, "sleepInterval": "1s", "failInterval": "10s"})
	timeout := s.Data().Cluster.Spec.Settings().OverloadTimeout()
	o := prepareOverload(s)
	s.stopBackendWith(walWriteLock)
	o.start()

	harness.WantSameMaster(t, s.Cluster, timeout/2)
	s.AwaitNewMaster(timeout/2+waitTimeout, s.master)
	s.writer.WantAll(t, s.Proxies[0].SQL())
}

func TestOverloadedMasterWhosePostmasterIsStoppedIsReplacedAsUsual(t *testing.T) {
	t.Parallel()
	s := startSite(t, 3, harness.Spec{"synchronousReplication": true})
	prepareOverload(s).start()
	s.AwaitProblem(waitTimeout, "status", "short of processor time")

	if err := unix.Kill(s.master.Postmaster(), unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	s.AwaitNewMaster(waitTimeout, s.master)
	s.writer.WantAll(t, s.Proxies[0].SQL())
}
