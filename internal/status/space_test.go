package status_test

import (
	"slices"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/status"
)

// crowdedCheckup is that of a keeper whose data takes 60 % of its only disk.
func crowdedCheckup() *cluster.Checkup {
	return &cluster.Checkup{
		CommitGuard: true,
		Volumes:     []cluster.Volume{{Path: "/data", Free: 40 * gigabyte, Total: 100 * gigabyte, HoldsWAL: true}},
		DataSize:    59 * gigabyte, WALSize: gigabyte,
		Settings: map[string]string{"wal_log_hints": "on", "data_checksums": "off", "full_page_writes": "on"},
	}
}

func TestSpaceForARejoinAfterACrash(t *testing.T) {
	spec := func(edit func(*cluster.Spec)) func(*fixture) {
		return func(s *fixture) { edit(s.Data.Cluster.Spec) }
	}
	rewind := spec(func(s *cluster.Spec) { s.UsePgrewind = new(true) })
	tablespace := func(free uint64) func(*cluster.Checkup) {
		return func(c *cluster.Checkup) {
			c.TablespaceSizes = map[string]uint64{"16400": 50 * gigabyte}
			c.Volumes = append(c.Volumes,
				cluster.Volume{Path: "/apart", Free: free, Total: 50*gigabyte + free, Tablespaces: []string{"16400"}})
		}
	}
	afterCrash, forBackup := []event.Code{event.LowSpaceAfterCrash}, []event.Code{event.LowSpaceForBaseBackup}

	for _, tt := range []struct {
		name     string
		keepers  int
		cluster  func(*fixture)
		checkup  func(*cluster.Checkup)
		problems []event.Code
		status   string // what the master lacks space for, or ""
	}{
		{name: "two keepers", keepers: 2, problems: afterCrash,
			status: "without usePgrewind (59 GB needed at /data, 40 GB free)"},
		{name: "a third keeper confirms commits", keepers: 3, problems: afterCrash},
		{name: "both standbys are required", keepers: 3, problems: afterCrash, status: "without usePgrewind",
			cluster: spec(func(s *cluster.Spec) {
				s.MinSynchronousStandbys, s.MaxSynchronousStandbys = new(uint16(2)), new(uint16(2))
			})},
		{name: "asynchronous", keepers: 2, cluster: (*fixture).asynchronous, problems: afterCrash},
		{name: "no standby is required", keepers: 2, problems: afterCrash,
			cluster: spec(func(s *cluster.Spec) { s.MinSynchronousStandbys = new(uint16(0)) })},
		{name: "usePgrewind", keepers: 2, cluster: rewind, problems: forBackup},
		{name: "usePgrewind before the restart", keepers: 2, cluster: rewind, problems: forBackup,
			checkup: func(c *cluster.Checkup) { c.Settings["wal_log_hints"] = "off" }, status: "pg_rewind can't work"},
		{name: "enough space", keepers: 2, checkup: func(c *cluster.Checkup) { c.DataSize = 39 * gigabyte }},
		{name: "the old data is deleted first", keepers: 2,
			checkup: func(c *cluster.Checkup) { c.ResyncWithoutAside = true }},
		{name: "the sizes are unknown", keepers: 2, checkup: func(c *cluster.Checkup) { c.Sizes = cluster.Sizes{} }},
		{name: "a tablespace with enough space", keepers: 2, checkup: tablespace(51 * gigabyte)},
		{name: "a tablespace without", keepers: 2, checkup: tablespace(20 * gigabyte), problems: afterCrash,
			status: "50 GB needed at /apart"},
		{name: "a WAL volume that is 65 % full", keepers: 2, cluster: rewind,
			checkup: func(c *cluster.Checkup) {
				c.Sizes = cluster.Sizes{DataSize: gigabyte, WALSize: 65 * gigabyte}
				c.Volumes[0].HoldsWAL = false
				c.Volumes = append(c.Volumes,
					cluster.Volume{Path: "/wal", Free: 35 * gigabyte, Total: 100 * gigabyte, HoldsWAL: true})
			},
			problems: []event.Code{event.LowSpaceForRewind}, status: "pg_rewind (65 GB needed at /wal, 35 GB free)"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := newFixture()
			for uid := range s.Keepers {
				s.editInfo(uid, func(info *cluster.KeeperInfo) {
					if info.Checkup = crowdedCheckup(); tt.checkup != nil {
						tt.checkup(info.Checkup)
					}
				})
			}
			if tt.keepers == 2 {
				delete(s.Keepers, "keeper2")
				delete(s.Data.Keepers, "keeper2")
				delete(s.Data.DBs, "db2")
			}
			if tt.cluster != nil {
				tt.cluster(s)
			}
			report := s.build()

			_, lacking, _ := strings.Cut(report.Failover.Text, "Writes would then wait")
			if !strings.Contains(lacking, tt.status) || (lacking == "") != (tt.status == "") {
				t.Errorf("status says %q, want a lack of space for %q", report.Failover.Text, tt.status)
			}
			var got []event.Code
			for _, p := range status.Examine(status.Facts{Status: report, Data: s.Data, Keepers: s.Keepers}) {
				if strings.HasPrefix(string(p.Code), "low-space-") {
					got = append(got, p.Code)
				}
			}
			if !slices.Equal(got, tt.problems) {
				t.Errorf("doctor reports %v, want %v", got, tt.problems)
			}
		})
	}
}
