package main

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"stolon/internal/mono"
	"stolon/internal/status"
	"stolon/tests/lib/harness"
)

// compareStatusWithClient logs in through a proxy and commits, once a second. It is a violation if that has failed
// for 15 s, the status is healthy, and the next attempt fails too.
func (s *soak) compareStatusWithClient(ctx context.Context, p *harness.Proxy) {
	lastSuccess := time.Now()
	reported := false
	for mono.Sleep(ctx, time.Second) {
		outage := time.Since(lastSuccess)
		shownHealthy := false
		if outage >= harness.MaxUnreportedOutage {
			shownHealthy = s.status().Condition == status.Healthy
			s.outageChecks.Add(1)
		}

		_, err := p.SQL().Try(2*time.Second, "insert into logins default values")
		switch {
		case err == nil:
			lastSuccess = time.Now()
			reported = false
		case shownHealthy && !reported:
			s.t.Errorf("the status is healthy, but clients of %s have failed for %.0f s: %v", p.Name, outage.Seconds(), err)
			reported = true
		}
	}
}

// checkRows reports whether the server has all rows that were acknowledged between two instants.
func (s *soak) checkRows(server harness.Server, from, to time.Time) bool {
	var lost []int
	for _, w := range s.writers {
		lost = append(lost, w.LostBetween(server, from, to)...)
	}
	if len(lost) > 0 {
		s.t.Errorf("%d acknowledged rows are missing, the first is %d", len(lost), lost[0])
	}
	s.missingRows = max(s.missingRows, len(lost))
	return len(lost) == 0
}

// checkArchive restores the backup with all WAL. It must have every row that was acknowledged before the call.
func (s *soak) checkArchive() {
	master := s.master()
	until := time.Now()
	master.SQL().Query("select pg_switch_wal()")
	harness.Await(s.t, timeout, "the master's archiver is idle", func() (string, bool) {
		n := master.ReadyFiles()
		return fmt.Sprint(n, " files are ready"), n == 0
	})

	// Its own script removes the restored cluster at once.
	failed := harness.Run(func(t *harness.Script) {
		if s.checkRows(harness.Restore(t, s.backup), time.Time{}, until) {
			s.restores++
			fmt.Printf("%s the archive restores to the last row, in %.0f s\n",
				until.Format(time.TimeOnly), time.Since(until).Seconds())
		}
	})
	if failed != 0 {
		s.t.Errorf("the archive can't be restored")
	}
}

// renewBackup takes a base backup and removes the older WAL, which bounds the size of the archive.
func (s *soak) renewBackup() {
	master := s.master()
	oldest := master.SQL().Query("select pg_walfile_name(pg_current_wal_lsn())")
	s.backup = s.archive.BackUp(master)
	s.archive.Run(filepath.Join(harness.PGBin(), "pg_archivecleanup"), s.archive.Path("wal"), oldest)
}

// A gauge is a resource whose use must stay flat.
type gauge struct {
	name      string
	metric    string
	unit      float64 // of the metric, in which it is reported
	tolerance float64 // the growth that isn't a leak, in that unit
}

var (
	daemonGauges = []gauge{
		{"resident MiB", "process_resident_memory_bytes", 1 << 20, 8},
		{"heap MiB", "go_memstats_heap_inuse_bytes", 1 << 20, 3},
		{"goroutines", "go_goroutines", 1, 5},
		{"descriptors", "process_open_fds", 1, 3},
	}
	storeKeys = gauge{name: "keys", tolerance: 2}
)

// A series identifies comparable samples: those of one process in one role.
type series struct {
	owner string
	gauge gauge
}

// resources has the samples that were taken after each recovery.
type resources map[series][]float64

// sample adds the values of the long-lived daemons and of the store.
func (r resources) sample(s *site) {
	keeperRole, sentinelRole := "standby", "follower"
	if s.master() == s.Keepers[longLived] {
		keeperRole = "master"
	}
	if s.Leader() == s.Sentinels[longLived] {
		sentinelRole = "leader"
	}
	for owner, p := range map[string]*harness.Process{
		"keeper, " + keeperRole:     s.Keepers[longLived].Process,
		"sentinel, " + sentinelRole: s.Sentinels[longLived].Process,
		"proxy":                     s.Proxies[longLived].Process,
	} {
		for _, g := range daemonGauges {
			r[series{owner, g}] = append(r[series{owner, g}], p.Metric(g.metric)/g.unit)
		}
	}

	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	keys, err := s.Store.Raw().List(ctx, "stolon/")
	if err != nil {
		s.t.Fatalf("list the store's keys: %v", err)
	}
	r[series{"store", storeKeys}] = append(r[series{"store", storeKeys}], float64(len(keys.Pairs)))
}

// A trend is the medians of the first and of the last third of a series.
type trend struct {
	series
	samples     int
	first, last float64
}

// trends returns the trends of the series that have enough samples, sorted by owner.
func (r resources) trends() (all []trend) {
	byName := func(a, b series) int { return strings.Compare(a.owner+a.gauge.name, b.owner+b.gauge.name) }
	for _, key := range slices.SortedFunc(maps.Keys(r), byName) {
		values := r[key]
		if third := len(values) / 3; third > 0 {
			first, last := harness.Median(values[:third]), harness.Median(values[len(values)-third:])
			all = append(all, trend{key, len(values), first, last})
		}
	}
	return all
}

func (r resources) check(t *recorder) {
	for _, x := range r.trends() {
		if x.last > x.first+x.gauge.tolerance {
			t.Errorf("%s: %s grew from %.0f to %.0f: %.0f", x.owner, x.gauge.name, x.first, x.last, r[x.series])
		}
	}
}
