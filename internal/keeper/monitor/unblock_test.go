package monitor

import (
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
)

func TestOnlyTheNewestWALSenderOfAUserIsTerminated(t *testing.T) {
	s := &postgresql.Sample{SyncNames: "2 (stolon_a,external)", Standbys: []postgresql.ReplicationRow{
		{ApplicationName: "stolon_b", Age: 1},
		{ApplicationName: "copy_stolon_c", Age: 1},
		{ApplicationName: "login_stolon_c", Age: 1},
		{ApplicationName: "stolon keeper", Age: 1},
		{ApplicationName: "stolon-catch-up", Age: 1},
		{ApplicationName: "external", Age: 1},
		{ApplicationName: "pg_basebackup", Age: 3},
		{ApplicationName: "backup-of-stolon", Age: 2},
		{ApplicationName: "subscriber", Age: 4},
	}}
	if got, _ := newestOptionalSender(s); got.ApplicationName != "backup-of-stolon" {
		t.Errorf("got %+v, want backup-of-stolon", got)
	}
	s.Standbys = s.Standbys[:6]
	if got, found := newestOptionalSender(s); found {
		t.Errorf("got %+v, want none", got)
	}
}

func TestWALSenderIsFreedOnlyForAHealthyStandbyThatCommitsNeed(t *testing.T) {
	for name, tt := range map[string]struct {
		primary, connected string
		healthy, want      bool
	}{
		"synchronous standby":  {"m", "stolon_spare", true, true},
		"asynchronous standby": {"m", "stolon_sync", true, false},
		"failed standby":       {"m", "stolon_spare", false, false},
		"replaced master":      {"old", "stolon_spare", true, false},
	} {
		cd := &cluster.ClusterData{Cluster: &cluster.Cluster{}, DBs: map[string]*cluster.DB{
			"m":     {UID: "m", Spec: &cluster.DBSpec{SynchronousStandbys: []string{"sync"}}},
			"sync":  {UID: "sync", Status: cluster.DBStatus{Healthy: tt.healthy}},
			"spare": {UID: "spare", Status: cluster.DBStatus{Healthy: true}},
		}}
		cd.Cluster.Status.Master = "m"
		sample := &postgresql.Sample{Standbys: []postgresql.ReplicationRow{{ApplicationName: tt.connected}}}
		if got := lacksNeededStandby(cd, Report{DBUID: tt.primary, Sample: sample}); got != tt.want {
			t.Errorf("%s: got %t, want %t", name, got, tt.want)
		}
	}
}
