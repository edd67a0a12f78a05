//go:build integration

package workloads

import (
	"cmp"
	"context"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"stolon/tests/lib/harness"
)

// workDuration is how long the work runs before the switchover. It exceeds the time after which each trigger of a
// failover applies (protocol.md F2).
const workDuration = 30 * time.Second

// A run is one kind of work on one site.
type run struct {
	t        *testing.T
	site     *site
	observer *observer
	// The roles at the start. otherStandby is nil with two keepers.
	master, target, otherStandby *harness.Keeper

	monitors    map[*harness.Keeper]*pgconn.PgConn // sessions that were opened before the work could fill the server
	clients     sync.WaitGroup
	started     int // the number of clients
	stopClients context.CancelFunc

	rejections      atomic.Int64 // logins that a full server has rejected
	graphWasFlushed bool         // see vectorIndex
	written         []string     // the rows that were acknowledged to the writer, which owns them until it ends
}

// runWorkload lets the work run, requests a switchover while it still runs, and fails at each of the observer's
// findings.
func runWorkload(t *testing.T, s *site, w work) {
	began := time.Now()
	r := newRun(t, s)
	w.prepare(r)
	s.settle()
	t.Logf("prepared in %s", time.Since(began).Round(time.Second))

	ctx := r.begin()
	defer r.report()
	s.throttle(cmp.Or(w.diskRate, defaultDiskRate))
	defer s.throttle(0)
	r.startClients(ctx, w.clients...)

	began = time.Now()
	r.awaitSituation(w)
	r.observeUntil(began.Add(workDuration))

	r.awaitSituation(w)
	r.switchOver()
	r.awaitCommit()

	r.observer.recordEndOfClients()
	r.stopClients()
	r.clients.Wait()
	s.throttle(0)
	s.awaitHealthy()
	s.settle()
	r.wantWrittenRows()
	r.observer.stop()
	if w.verify != nil {
		w.verify(r)
	}

	if w.outlastsClients {
		s.discardCluster()
	} else {
		s.removeWork()
	}
}

// newRun creates the databases of the work and of the other clients.
func newRun(t *testing.T, s *site) *run {
	s.admin("postgres",
		"create database "+appDatabase+" owner "+appRole,
		"create table written (n int) with (autovacuum_enabled = off); grant all on written to "+appRole)
	return &run{t: t, site: s, monitors: map[*harness.Keeper]*pgconn.PgConn{}}
}

// begin starts the observer and the clients that are not part of the work. It returns the context of all clients.
func (r *run) begin() context.Context {
	master, standbys := r.site.Roles()
	r.master = master
	r.target = r.site.SyncStandby()
	for _, k := range standbys {
		if k != r.target {
			r.otherStandby = k
		}
	}

	ctx, cancel := context.WithCancel(r.t.Context())
	r.stopClients = cancel
	r.t.Cleanup(r.clients.Wait)
	for _, k := range []*harness.Keeper{r.master, r.target} {
		conn, err := pgconn.Connect(ctx, k.SQL().With("connect_timeout=60").ConnInfo())
		if err != nil {
			r.t.Fatal(err)
		}
		r.t.Cleanup(func() { conn.Close(ctx) })
		r.monitors[k] = conn
	}

	r.observer = startObserver(r.t, r.site)
	r.startOtherClients(ctx)
	return ctx
}

// startOtherClients starts the clients that the conditions call for, and an idle session at each endpoint. Such a
// session blocks nothing, so there is never a reason to end it.
func (r *run) startOtherClients(ctx context.Context) {
	var others []client
	endpoints := []endpoint{masterPort, readPort, target}
	if r.otherStandby != nil {
		endpoints = append(endpoints, otherStandby)
	}
	for _, e := range endpoints {
		others = append(others, client{name: "idle", endpoint: e, round: stayIdle})
	}
	others = append(others, client{name: "reader", round: statements("select from written limit 1")})
	if r.site.conditions.others == othersWrite {
		others = append(others, client{name: "writer", round: writeRow, retries: true})
	}
	if r.site.conditions.processors == saturatedProcessors {
		const maxBusySessions = 32
		busy := client{name: "busy", round: statements("select count(*) from (select generate_series(1, 50000000)) s")}
		others = append(others, busy.times(min(runtime.NumCPU(), maxBusySessions))...)
	}

	var connected sync.WaitGroup
	for _, c := range others {
		connected.Add(1)
		round, markConnected := c.round, sync.OnceFunc(connected.Done)
		c.database = "postgres"
		c.round = func(ctx context.Context, s *session) error {
			markConnected()
			return round(ctx, s)
		}
		c.expects = func(*run, error) bool {
			markConnected()
			return false
		}
		r.startClients(ctx, c)
	}
	connected.Wait()
	r.awaitReportedSessions()
}

// awaitReportedSessions waits until the proxy's heartbeat counts the clients, as on a cluster that is in use. A keeper
// reports a full server at once, and together with an older heartbeat without sessions that would read as an outage.
func (r *run) awaitReportedSessions() {
	harness.Await(r.t, waitTimeout, "the proxy reports its sessions", func() (string, bool) {
		state, err := r.site.Store.State(r.t.Context())
		if err != nil {
			return err.Error(), false
		}
		for _, proxy := range state.Proxies {
			if proxy.Clients > 0 {
				return "", true
			}
		}
		return "it reports none", false
	})
}

func stayIdle(ctx context.Context, s *session) error { return s.conn.WaitForNotification(ctx) }

func writeRow(ctx context.Context, s *session) error {
	if err := s.exec(ctx, fmt.Sprintf("insert into written values (%d)", s.rounds)); err != nil {
		return err
	}
	s.run.written = append(s.run.written, fmt.Sprint(s.rounds))
	return nil
}

func (r *run) startClients(ctx context.Context, clients ...client) {
	for _, c := range clients {
		r.started++
		number := r.started
		r.clients.Go(func() { r.serve(ctx, c, number) })
	}
}

// awaitSituation returns at a moment at which the work is in the situation that it is about.
func (r *run) awaitSituation(w work) {
	const timeout = 3 * waitTimeout // one round of some kinds of work takes minutes while all sites share two processors
	harness.Await(r.t, timeout, w.name+" is in its situation", func() (string, bool) {
		r.endAtFinding()
		return "it is not", w.situation(r)
	})
}

// hasRows reports whether the query returns a row on the keeper's instance.
func (r *run) hasRows(k *harness.Keeper, query string) bool {
	ctx, cancel := context.WithTimeout(r.t.Context(), waitTimeout)
	defer cancel()

	results, err := r.monitors[k].Exec(ctx, query).ReadAll()
	if err != nil {
		r.t.Fatalf("%s: %s: %v", k.UID, query, err)
	}
	return len(results[0].Rows) > 0
}

func (r *run) observeUntil(end time.Time) {
	for time.Now().Before(end) {
		r.endAtFinding()
		time.Sleep(sampleInterval)
	}
}

// endAtFinding ends the run if the work has been interrupted, because the later phases need it.
func (r *run) endAtFinding() {
	if r.observer.hasFound(masterChanged, sessionEnded) {
		r.t.FailNow()
	}
}

// switchOver requests a switchover. It may fail, but the command must know the outcome.
func (r *run) switchOver() {
	const moved, notMoved = 0, 1

	r.observer.expectSwitchover()
	command := r.site.StartCtl("switchover", "--yes", "--to", r.target.UID)
	output := command.Mark()
	code := command.AwaitExit(2 * waitTimeout)
	r.t.Logf("switchover: %s", strings.Join(strings.Fields(command.Log()[output:]), " "))

	master, _ := r.site.Roles()
	if want := map[int]*harness.Keeper{moved: r.target, notMoved: r.master}; master != want[code] {
		r.t.Errorf("the switchover from %s to %s exited with %d, and the master is %s",
			r.master.UID, r.target.UID, code, master.UID)
	}
}

// awaitCommit waits until a new client commits, under the same conditions as the work.
func (r *run) awaitCommit() {
	harness.AwaitEvery(r.t, roundPause, waitTimeout, "a client commits after the switchover", func() (string, bool) {
		err := r.observer.tryCommit(waitTimeout)
		return fmt.Sprint(err), err == nil
	})
}

func (r *run) wantWrittenRows() {
	lost := r.site.admin("postgres", fmt.Sprintf(
		"select unnest('{%s}'::int[]) except select n from written", strings.Join(r.written, ",")))
	if lost != "" {
		r.t.Errorf("acknowledged rows are lost: %v", strings.Fields(lost))
	}
}

// report fails the test at each finding.
func (r *run) report() {
	r.observer.stop()
	r.t.Log(r.observer.summary())
	for _, f := range r.observer.findings() {
		r.t.Errorf("%s: %s", f.kind, f.detail)
	}
	if r.t.Failed() {
		r.t.Logf("the logs of this cluster name the port %s", r.master.Port)
	}
}
