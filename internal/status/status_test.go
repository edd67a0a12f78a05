package status_test

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/status"
)

var update = flag.Bool("update", false, "write the reports to testdata")

func TestBuildToleratesMissingData(t *testing.T) {
	for _, sc := range scenarios {
		for _, uid := range []string{"keeper0", "keeper1", "keeper2"} {
			for name, drop := range map[string]func(*fixture){
				"info":     func(s *fixture) { delete(s.Keepers, uid) },
				"instance": func(s *fixture) { s.editInfo(uid, func(k *cluster.KeeperInfo) { k.PostgresState = nil }) },
				"protocol": func(s *fixture) {
					s.editInfo(uid, func(k *cluster.KeeperInfo) { k.Protocol, k.Published = cluster.LegacyProtocol, time.Time{} })
				},
				"db": func(s *fixture) {
					if db := s.Data.DBOf(uid); db != nil && db.UID != s.Data.Cluster.Status.Master {
						delete(s.Data.DBs, db.UID)
					}
				},
				"master": func(s *fixture) { s.Data.Cluster.Status.Master = "" },
			} {
				s := newFixture()
				sc.setup(s)
				drop(s)
				if st := s.build(); st.Summary == "" || st.Failover.Text == "" {
					t.Errorf("%s without the %s of %s: %+v", sc.name, name, uid, st)
				}
			}
		}
	}
}

// Each scenario has its expected text in testdata.
func TestReports(t *testing.T) {
	for _, sc := range scenarios {
		t.Run(sc.name, func(t *testing.T) {
			s := newFixture()
			sc.setup(s)
			st := s.build()
			got := status.RenderStatus(st, status.Style{Width: 80})
			compareGolden(t, sc.name+".txt", got)
			wantValidPatches(t, s.Data.Cluster.Spec, st.Problems)
			for _, p := range st.Problems {
				if err := event.CheckRemedy(p.Remedy); err != nil {
					t.Errorf("%s: %v", p.Code, err)
				}
			}
			for line := range strings.Lines(got) {
				if len([]rune(line)) > 81 && !strings.Contains(line, "stolonctl") {
					t.Errorf("longer than 80 columns: %q", line)
				}
			}
			if yaml, err := status.YAML(st); err != nil {
				t.Error(err)
			} else if sc.name == "standbys_killed" {
				compareGolden(t, sc.name+".yaml", yaml)
			}
			if got := st.Condition; got != sc.condition {
				t.Errorf("condition %q, want %q", got, sc.condition)
			}
		})
	}
}

// compareGolden compares got with a file in testdata.
func compareGolden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("got\n%s\nwant\n%s\nIf the change is intended, run this test with -update and read the diff", got, want)
	}
}

// While the master's keeper is silent, the proxies tell whether its PostgreSQL serves clients.
func TestFailedProbesOfSilentMaster(t *testing.T) {
	for name, tc := range map[string]struct {
		failing int // of two proxies
		served  time.Duration
		want    status.Condition
	}{
		"one proxy reaches it": {failing: 1, want: status.Impaired},
		"sessions are served":  {failing: 2, served: time.Second, want: status.Impaired},
		"sessions were served": {failing: 2, served: time.Minute, want: status.Interrupted},
		"no proxy has had any": {failing: 2, want: status.Interrupted},
	} {
		s := newFixture()
		s.silenceKeeper("keeper0", 8*time.Second)
		for _, uid := range cluster.SortedKeys(s.Proxies)[:tc.failing] {
			p := s.Proxies[uid]
			p.Probe, p.Served = cluster.Probe{DB: "db0", Result: cluster.ProbeFailed}, tc.served
			s.Proxies[uid] = p
		}

		if got := s.build().Condition; got != tc.want {
			t.Errorf("%s: condition %q, want %q", name, got, tc.want)
		}
	}
}
