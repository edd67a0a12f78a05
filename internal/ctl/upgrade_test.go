package ctl

import (
	"strings"
	"testing"

	"stolon/internal/cluster"
)

func TestUpgradeRequestIsValidated(t *testing.T) {
	spec := &cluster.Spec{InitMode: new(cluster.InitNew), SynchronousReplication: new(true)}
	cd := &cluster.ClusterData{
		Cluster: &cluster.Cluster{Spec: spec, Status: cluster.ClusterStatus{Phase: cluster.Normal, Master: "db"}},
		Keepers: map[string]*cluster.Keeper{"k": {}},
		DBs:     map[string]*cluster.DB{"db": {Spec: &cluster.DBSpec{KeeperUID: "k"}}},
	}
	cd.Keepers["k"].Status.PostgresBinaryVersion.Maj = 15

	for want, o := range map[string]upgradeOptions{
		"--to must be higher than 15": {to: 15, writes: "wait"},
		"choose --writes wait":        {to: 17},
		"--set takes NAME=VALUE":      {to: 17, writes: "wait", set: []string{"archive_command"}},
	} {
		if _, _, err := o.request(cd); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %q", o, err, want)
		}
	}
}
