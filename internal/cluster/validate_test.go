package cluster_test

import (
	"errors"
	"testing"
	"time"

	"stolon/internal/cluster"
)

// pair is a cluster with master a on keeper ka and standby b on kb.
func pair(t *testing.T) *cluster.ClusterData {
	cd := cluster.New("c", parse(t, `{"initMode":"new"}`), time.Time{})
	cd.Cluster.Status = cluster.ClusterStatus{Phase: cluster.Normal, Master: "a"}
	for _, uid := range []string{"a", "b"} {
		cd.Keepers["k"+uid] = &cluster.Keeper{UID: "k" + uid}
		cd.DBs[uid] = &cluster.DB{
			UID:  uid,
			Spec: &cluster.DBSpec{KeeperUID: "k" + uid, InitMode: cluster.InitNone, Role: cluster.RoleMaster},
		}
	}
	cd.DBs["b"].Spec.Role = cluster.RoleStandby
	cd.DBs["b"].Spec.FollowConfig = &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "a"}
	cd.Proxy.Spec.MasterDBUID = "a"
	return cd
}

func TestBrokenReferencesAreNamedByTheirField(t *testing.T) {
	type data = cluster.ClusterData
	tests := []struct {
		name string
		edit func(*data)
		want string // the field, "" for none
	}{
		{"nothing", func(*data) {}, ""},
		{
			"the master is a standby",
			func(c *data) { c.Cluster.Status.Master, c.Proxy.Spec.MasterDBUID = "b", "b" },
			"cluster.status.master",
		},
		{"the master is unknown", func(c *data) { c.Cluster.Status.Master = "x" }, "cluster.status.master"},
		{"no master", func(c *data) { c.Cluster.Status.Master = "" }, "cluster.status.master"},
		{"an emptied status", func(c *data) { c.Cluster.Status = cluster.ClusterStatus{} }, "cluster.status.phase"},
		{
			"an initialised cluster is to be initialised",
			func(c *data) { c.Cluster.Status.Phase = cluster.Initializing },
			"cluster.status.phase",
		},
		{
			"the same without a master",
			func(c *data) { c.Cluster.Status = cluster.ClusterStatus{Phase: cluster.Initializing} },
			"cluster.status.master",
		},
		{"emptied dbs", func(c *data) { c.DBs = nil }, "cluster.status.master"},
		{"emptied keepers", func(c *data) { c.Keepers = nil }, `dbs["a"].spec.keeperUID`},
		{"no proxy", func(c *data) { c.Proxy = nil }, "proxy"},
		{"an unknown keeper", func(c *data) { c.DBs["a"].Spec.KeeperUID = "x" }, `dbs["a"].spec.keeperUID`},
		{"two dbs on a keeper", func(c *data) { c.DBs["b"].Spec.KeeperUID = "ka" }, `dbs["b"].spec.keeperUID`},
		{"a keeper under another key", func(c *data) { c.Keepers["kb"].UID = "ka" }, `keepers["kb"].uid`},
		{"a db under another key", func(c *data) { c.DBs["b"].UID = "a" }, `dbs["b"].uid`},
		{"a db without uid", func(c *data) { c.DBs["b"].UID = "" }, `dbs["b"].uid`},
		{
			"a master that follows nobody as a standby",
			func(c *data) { c.DBs["a"].Spec.Role = cluster.RoleStandby },
			`dbs["a"].spec.followConfig`,
		},
		{
			"a standby that is to be a master",
			func(c *data) { c.DBs["b"].Spec.Role = cluster.RoleMaster },
			`dbs["b"].spec.role`,
		},
		{"a role that is none", func(c *data) { c.DBs["b"].Spec.Role = "primary" }, `dbs["b"].spec.role`},
		{"an init mode that is none", func(c *data) { c.DBs["b"].Spec.InitMode = "some" }, `dbs["b"].spec.initMode`},
		{
			"a db that follows itself",
			func(c *data) { c.DBs["b"].Spec.FollowConfig.DBUID = "b" },
			`dbs["b"].spec.followConfig.dbuid`,
		},
		{"proxies led to a standby", func(c *data) { c.Proxy.Spec.MasterDBUID = "b" }, "proxy.spec.masterDbUid"},

		{"proxies led nowhere", func(c *data) { c.Proxy.Spec.MasterDBUID = "" }, ""},
		{"the old master beside the elected one", func(c *data) {
			c.Cluster.Status.Master, c.Proxy.Spec.MasterDBUID = "b", ""
			c.DBs["b"].Spec.Role, c.DBs["b"].Spec.FollowConfig = cluster.RoleMaster, nil
		}, ""},
		{"a standby cluster's master", func(c *data) {
			c.DBs["a"].Spec.Role, c.DBs["a"].Spec.FollowConfig = cluster.RoleStandby, &cluster.FollowConfig{
				Type: cluster.FollowExternal,
			}
		}, ""},
		{"a removed keeper that others still name", func(c *data) {
			delete(c.DBs, "b")
			delete(c.Keepers, "kb")
			c.DBs["a"].Spec.Followers, c.DBs["a"].Spec.SynchronousStandbys = []string{"b"}, []string{"b"}
			c.DBs["a"].Status.SynchronousStandbys = []string{"b"}
		}, ""},
	}
	for _, tt := range tests {
		cd := pair(t)
		tt.edit(cd)
		err := cd.Validate()
		var at *cluster.FieldError
		if errors.As(err, &at); tt.want == "" && err != nil || tt.want != "" && (at == nil || at.Field != tt.want) {
			t.Errorf("Validate of data with %s = %v, want field %q", tt.name, err, tt.want)
		}
	}
}

func TestDurationsAndNumbersHaveRanges(t *testing.T) {
	tests := []struct{ spec, refused, held string }{
		{`"sleepInterval":0`, "sleepInterval must be between 100ms and 24h, not 0s", "5s"},
		{`"sleepInterval":"1ns"`, "sleepInterval must be between 100ms and 24h, not 1ns", "5s"},
		{`"failInterval":"2562047h"`, "failInterval must be between 100ms and 8760h, not 2562047h0m0s", "20s"},
		{`"failInterval":"0s"`, "failInterval must be between 100ms and 8760h, not 0s", "20s"},
		{
			`"convergenceTimeout":"2562047h"`,
			"convergenceTimeout must be 0 or between 100ms and 8760h, not 2562047h0m0s",
			"30s",
		},
		{`"proxyTimeout":"2562047h"`, "proxyTimeout must be between 100ms and 24h, not 2562047h0m0s", "15s"},
		{`"maxStandbys":65535`, "maxStandbys must be at most 10000, not 65535", "20"},
		{
			`"minSynchronousStandbys":60000,"maxSynchronousStandbys":60000`,
			"minSynchronousStandbys must be at most 10000, not 60000",
			"1",
		},
		{`"maxSynchronousStandbys":65535`, "", ""},
		{`"sleepInterval":"2s","failInterval":"5s"`, "", ""}, // less than the rules ask for, but published
	}
	for _, tt := range tests {
		s := parse(t, `{"initMode":"new",`+tt.spec+`}`)
		wantError(t, "Validate "+tt.spec, s.Validate(), tt.refused)
		cd := cluster.New("c", s, time.Time{})
		wantError(t, "Validate of stored "+tt.spec, cd.Validate(), "")
		replaced := s.Overrides()
		if tt.refused == "" {
			if len(replaced) > 0 {
				t.Errorf("%s is replaced: %q", tt.spec, replaced)
			}
			continue
		}
		if want := tt.refused + "; using the default, " + tt.held; len(replaced) != 1 || replaced[0] != want {
			t.Errorf("Replaced of %s = %q, want %q", tt.spec, replaced, want)
		}
	}
	s := parse(t, `{"initMode":"new","sleepInterval":"1ns","proxyCheckInterval":"1ns","proxyTimeout":"4s"}`)
	if set := s.Settings(); set.SleepInterval != (*cluster.Spec)(nil).Settings().SleepInterval ||
		set.ProxyCheckInterval.Duration >= set.ProxyTimeout.Duration {
		t.Errorf("settings of a spec that can't work: %+v", set)
	}
}
