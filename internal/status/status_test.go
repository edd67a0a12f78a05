package status_test

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/status"
	"stolon/internal/status/text"
)

var update = flag.Bool("update", false, "write the reports to testdata")

// Clock skew must neither make a live process look silent, nor a silent one look alive.
func TestAgesTolerateClockSkew(t *testing.T) {
	tests := []struct {
		name   string
		setup  func(*fixture)
		offset time.Duration // tolerance: 3 s
		silent string        // UID of the silent keeper, if any
	}{
		{name: "all agree", setup: func(*fixture) {}},
		{name: "the caller's clock is ahead", setup: func(s *fixture) { s.Now = now.Add(time.Minute) }, offset: time.Minute},
		{
			name:   "the caller's clock is behind",
			setup:  func(s *fixture) { s.Now = now.Add(-time.Minute) },
			offset: -time.Minute,
		},
		{
			name:   "the caller's clock is behind, and a keeper is silent",
			setup:  func(s *fixture) { s.silenceKeeper("keeper1", 15*time.Second); s.Now = now.Add(-time.Minute) },
			offset: -time.Minute,
			silent: "keeper1",
		},
		{name: "a keeper's clock is behind", setup: func(s *fixture) {
			s.editInfo("keeper2", func(k *cluster.KeeperInfo) { k.Published = now.Add(-time.Minute) })
		}},
		{name: "a keeper's clock is ahead", setup: func(s *fixture) {
			s.editInfo("keeper2", func(k *cluster.KeeperInfo) { k.Published = now.Add(time.Minute) })
		}},
		{name: "most are silent", setup: func(s *fixture) {
			s.silenceKeeper("keeper1", 15*time.Second)
			for _, uid := range []string{"db1-0c2e9b1f", "db2-d81b6a33"} {
				p := s.Proxies[uid]
				p.Published = now.Add(-15 * time.Second)
				s.Proxies[uid], s.Revisions[status.Process{Kind: status.KindProxy, UID: uid}] = p, -1
			}
		}, silent: "keeper1"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s := newFixture()
			tt.setup(s)
			rep := status.Build(s.Input)
			if d := time.Duration(rep.ClockOffset) - tt.offset; d.Abs() > 3*time.Second {
				t.Errorf("offset %s, want %s", time.Duration(rep.ClockOffset), tt.offset)
			}
			for _, k := range rep.Keepers {
				if (k.State == status.KeeperSilent) != (k.UID == tt.silent) {
					t.Errorf("%s is %s", k.UID, k.State)
				}
			}
		})
	}
}

// A leading sentinel writes nothing while others do. When it freezes, it has been silent since
// then, not since its last publication.
func TestFormerLeaderIsSilentSinceItLostTheLeadership(t *testing.T) {
	s := newFixture()
	frozen, next := s.Leader, ""
	for uid := range s.Sentinels {
		if uid != frozen {
			next = uid
		}
	}
	set := func(uid string, published, leading time.Duration) {
		info := s.Sentinels[uid]
		info.Published, info.LeadingSince = now.Add(-published), now.Add(-leading)
		s.Sentinels[uid], s.Revisions[status.Process{Kind: status.KindSentinel, UID: uid}] = info, -int64(published)
	}
	set(frozen, 10*time.Minute, 10*time.Minute)
	for _, tt := range []struct {
		leader string
		want   time.Duration
	}{{"", 5 * time.Second}, {next, 12 * time.Second}} {
		if s.Leader = tt.leader; tt.leader != "" {
			set(next, 7*time.Second, 7*time.Second)
		}
		for _, got := range status.Build(s.Input).Sentinels {
			if got.UID == frozen && got.LastSeen.Duration() != tt.want {
				t.Errorf("led by %q, the former leader was last seen %v ago, want %s", tt.leader, got.LastSeen.Duration(), tt.want)
			}
		}
	}
}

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
				if rep := status.Build(s.Input); rep.Summary == "" || rep.Failover.Text == "" {
					t.Errorf("%s without the %s of %s: %+v", sc.name, name, uid, rep)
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
			rep := status.Build(s.Input)
			got := text.Report(rep, text.Style{Width: 80})
			compareGolden(t, sc.name+".txt", got)
			for line := range strings.Lines(got) {
				if len([]rune(line)) > 81 && !strings.Contains(line, "stolonctl") {
					t.Errorf("longer than 80 columns: %q", line)
				}
			}
			if yaml, err := text.YAML(rep); err != nil {
				t.Error(err)
			} else if sc.name == "standbys_killed" {
				compareGolden(t, sc.name+".yaml", yaml)
			}
			if got := rep.Condition; got != sc.condition {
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
		updateGolden(t, path, got)
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("got\n%s\nwant\n%s\nIf the change is intended, run this test with -update and read the diff", got, want)
	}
}

// documented has the pages that show reports, and the names of these.
var documented = map[string][]string{
	"../../doc/operations/status.md": {"master_silent"},
}

// updateGolden rewrites a file in testdata, and its copies in the documentation.
func updateGolden(t *testing.T, path, text string) {
	t.Helper()
	was, _ := os.ReadFile(path) // no page shows a new file
	for page := range documented {
		old, err := os.ReadFile(page)
		if err == nil && len(was) > 0 {
			err = os.WriteFile(page, []byte(strings.ReplaceAll(string(old), string(was), text)), 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestDocumentationShowsCurrentReports(t *testing.T) {
	for page, names := range documented {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			want, err := os.ReadFile(filepath.Join("testdata", name+".txt"))
			if err != nil {
				t.Fatal(err)
			}
			if !strings.Contains(string(text), "\n```\n"+string(want)+"```\n") {
				t.Errorf("%s does not show testdata/%s.txt as it is", page, name)
			}
		}
	}
}

func TestSituationDoesNotChangeWithTime(t *testing.T) {
	withSilentMaster := func(age time.Duration) status.Report {
		s := newFixture()
		s.silenceKeeper("keeper0", age)
		return status.Build(s.Input)
	}
	earlier, later := withSilentMaster(8*time.Second), withSilentMaster(9*time.Second)

	if earlier.Summary == later.Summary {
		t.Fatalf("both summaries are %q, want different ages", later.Summary)
	}
	if earlier.Situation != later.Situation {
		t.Errorf("situation changed from %q to %q", earlier.Situation, later.Situation)
	}
	if healthy := status.Build(newFixture().Input); healthy.Situation == later.Situation {
		t.Errorf("situation is %q with and without a silent master", later.Situation)
	}
}
