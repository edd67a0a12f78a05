package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"stolon/internal/event"
	"stolon/internal/status"
	"stolon/tests/harness"
	"stolon/tests/network"
	"stolon/tests/servers"
)

const (
	hostCount = 3
	// longLived is the index of the host whose daemons are never killed, so that their leaks accumulate.
	longLived = 0
	// rowsPerWriter separates the row numbers of the writers.
	rowsPerWriter = 100_000_000
	// writeDelay limits each writer to about 20 commits per second, so that the soak can run beside other tests.
	writeDelay = 40 * time.Millisecond
	// timeout bounds the waits for commits and for a healthy cluster.
	timeout = 90 * time.Second
)

// A site is three hosts, each with a member of etcd, a keeper, a sentinel and a proxy, and the clients of each proxy.
// Index i of each slice belongs to the same host.
type site struct {
	*harness.Cluster
	t       *recorder
	network *network.Network
	hosts   []*network.Host
	archive harness.Archive
	writers []*harness.Writer

	// outageChecks counts how often the status was read while a client had been failing for 15 s.
	outageChecks atomic.Int64
}

func newSite(t *recorder) *site {
	s := &site{t: t, network: network.New(t), archive: harness.NewArchive(t)}
	var places []servers.Place
	for i := range hostCount {
		s.hosts = append(s.hosts, s.network.Host(fmt.Sprint("host", i)))
		places = append(places, s.hosts[i].Place())
	}

	s.Cluster = harness.Start(t, harness.Options{
		Keepers: hostCount, Sentinels: hostCount, Proxies: hostCount,
		Store:   servers.StartEtcdClusterAt(t, places, "--auto-compaction-retention=5m"),
		Flags:   []string{},
		Metrics: true,
		// Processes are named by their kind and a digit.
		Place: func(name string) servers.Place { return places[name[len(name)-1]-'0'] },
		Spec: harness.Spec{
			"initMode":               "new",
			"synchronousReplication": true,
			"usePgrewind":            true,
			"pgParameters": map[string]string{
				"archive_mode":    "always",
				"archive_command": s.archive.ArchiveCommand(),
				"restore_command": fmt.Sprintf("while test -e %s; do sleep 1; done; %s",
					s.archive.Path(hangFile), s.archive.RestoreCommand()),
				"max_standby_streaming_delay": "1h",
				"max_connections":             "40",
				"max_wal_size":                "128MB",
				"shared_buffers":              "32MB",
			},
		},
	})
	s.awaitHealthy()
	s.master().SQL().Query("create table logins (at timestamptz default now())")

	ctx, cancel := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	for i, p := range s.Proxies {
		s.writers = append(s.writers, harness.StartWriterFrom(i*rowsPerWriter, p.SQL()))
		s.writers[i].Throttle(writeDelay)
		clients.Go(func() { s.compareStatusWithClient(ctx, p) })
	}
	t.Cleanup(clients.Wait)
	t.Cleanup(cancel)
	return s
}

func (s *site) master() *harness.Keeper {
	master, _ := s.Roles()
	return master
}

func (s *site) standbys() []*harness.Keeper {
	_, standbys := s.Roles()
	return standbys
}

// spare returns the standby that isn't synchronous.
func (s *site) spare() *harness.Keeper {
	standbys := s.standbys()
	if standbys[0] == s.SyncStandby() {
		return standbys[1]
	}
	return standbys[0]
}

func (s *site) hostOf(k *harness.Keeper) *network.Host { return s.hosts[slices.Index(s.Keepers, k)] }

// protectLongLived changes the master if victim, which may be nil, would select the long-lived keeper.
func (s *site) protectLongLived(victim func(*site) *harness.Keeper) {
	k := s.Keepers[longLived]
	for victim != nil && victim(s) == k {
		if k == s.master() {
			s.Ctl("switchover", "--yes")
		} else {
			s.Ctl("switchover", "--yes", "--to", k.UID)
		}
		s.awaitHealthy()
	}
}

// A statusReport is the part of the output of "stolonctl status" that the soak reads.
type statusReport struct {
	Condition status.Condition // "" if the command has failed
	Summary   string
	Problems  []event.Problem
}

func (s *site) status() statusReport {
	stdout, stderr, _ := s.RunCtl("", "status", "--format", "json-v2")
	var r statusReport
	if err := json.Unmarshal([]byte(stdout), &r); err != nil {
		return statusReport{Summary: cmp.Or(stderr, err.Error())}
	}
	return r
}

func (s *site) awaitStatus(limit time.Duration, what string, ok func(statusReport) bool) {
	harness.Await(s.t, limit, "the status "+what, func() (string, bool) {
		r := s.status()
		if ok(r) {
			return "", true
		}
		time.Sleep(time.Second) // each poll starts a process
		return fmt.Sprintf("%+v", r), false
	})
}

// awaitProblem waits until the status has a problem with that code.
func (s *site) awaitProblem(limit time.Duration, code event.Code) {
	s.awaitStatus(limit, "has the problem "+string(code), func(r statusReport) bool {
		return r.Condition != status.Healthy && event.Contains(r.Problems, code)
	})
}

// awaitHealthy waits until the status, the instances and the clients agree that the cluster is healthy.
func (s *site) awaitHealthy() {
	isHealthy := func(r statusReport) bool { return r.Condition == status.Healthy }
	s.awaitStatus(timeout, "is healthy", isHealthy)
	s.AwaitHealthy(timeout, hostCount)
	s.AwaitSynchronous(timeout)
	for _, w := range s.writers {
		w.AwaitRows(s.t, timeout, 10)
	}
	s.awaitStatus(timeout, "is healthy", isHealthy) // the first may have preceded the detection of the fault
}

// awaitCommits waits until any writer commits again.
func (s *site) awaitCommits() {
	// Acknowledgements that were in flight when the fault began show no recovery.
	since := time.Now().Add(500 * time.Millisecond)
	harness.Await(s.t, timeout, "a commit is acknowledged", func() (string, bool) {
		return "none", slices.ContainsFunc(s.writers, func(w *harness.Writer) bool { return !w.FirstSince(since).IsZero() })
	})
}

// restartKeepers is the last resort for a cluster that doesn't recover.
func (s *site) restartKeepers() {
	for _, k := range s.Keepers {
		k.Restart()
	}
	s.awaitHealthy()
}

func (s *site) processes() (all []*harness.Process) {
	for i := range hostCount {
		all = append(all, s.Keepers[i].Process, s.Sentinels[i].Process, s.Proxies[i].Process)
	}
	return all
}

// markLogs returns a function that saves the status, the history, and what the daemons have logged since.
func (s *site) markLogs() (save func(name string)) {
	marks := map[*harness.Process]int{}
	for _, p := range s.processes() {
		marks[p] = p.Mark()
	}

	return func(name string) {
		dir, err := os.MkdirTemp(cmp.Or(os.Getenv("STOLON_TEST_LOGS"), "/tmp"), "stolon-soak-"+name+"-")
		if err != nil {
			s.t.Logf("save the logs: %v", err)
			return
		}
		files := map[string]string{}
		for p, mark := range marks {
			files[p.Name] = p.Log()[mark:]
		}
		for _, command := range []string{"status", "history"} {
			stdout, stderr, _ := s.RunCtl("", command)
			files[command] = stdout + stderr
		}
		for file, text := range files {
			if err := os.WriteFile(filepath.Join(dir, file+".log"), []byte(text), 0o644); err != nil {
				s.t.Logf("save the logs: %v", err)
			}
		}
		s.t.Logf("the logs are in %s", dir)
	}
}
