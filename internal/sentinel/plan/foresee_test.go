package plan_test

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
	"stolon/internal/sentinel/plan"
	"stolon/internal/sentinel/plan/plantest"
)

const much = 10 << 20 // bytes; more than maxStandbyLag

// says changes the last report of a keeper.
func says(c *plantest.Cluster, keeper string, edit func(*cluster.PostgresState)) {
	info := c.In.Keepers[keeper]
	st := *info.PostgresState
	edit(&st)
	info.PostgresState = &st
	c.In.Keepers[keeper] = info
}

func TestForeseeTellsWhoWouldBeElected(t *testing.T) {
	const s = time.Second
	ahead := func(c *plantest.Cluster, flushed wal.LSN) {
		says(c, "keeper0", func(st *cluster.PostgresState) {
			st.XLogPos += much
			st.Flushed = map[string]wal.LSN{}
			for uid := range c.In.Data.DBs {
				st.Flushed[uid] = 1000 + flushed
			}
		})
	}
	of017 := func(c *plantest.Cluster, keepers ...string) {
		for _, uid := range keepers {
			info := c.In.Keepers[uid]
			info.Features = nil
			c.In.Keepers[uid] = info
		}
	}
	proxies := func(c *plantest.Cluster, edit func(*cluster.ProxyInfo)) {
		for uid, info := range c.In.Proxies {
			edit(&info)
			c.In.Proxies[uid] = info
		}
	}
	tests := []struct {
		name        string
		keepers     int // 0: 3
		is          func(*plantest.Cluster)
		how         plan.Failure
		silent      map[string]time.Duration
		heir        string // "" for none
		least, most time.Duration
		behind      uint64
		why         string
	}{
		{name: "the death is confirmed", heir: "keeper1", least: s / 2, most: s},
		{name: "a silent machine is waited for", how: plan.Silence, heir: "keeper1", least: 20 * s, most: 21 * s},
		{name: "one that has been silent for a while, for the rest", how: plan.Silence, silent: map[string]time.Duration{"keeper0": 7 * s}, heir: "keeper1", least: 13 * s, most: 14 * s},
		{name: "there is no standby", keepers: 1, why: "no other healthy standby is close enough to it"},
		{name: "a silent proxy is waited for", silent: map[string]time.Duration{"proxy1": 7 * s}, heir: "keeper1", least: 8 * s, most: 10 * s},
		{name: "a silent standby is not elected", silent: map[string]time.Duration{"keeper1": 7 * s}, heir: "keeper2", least: s / 2, most: s},
		{name: "nor are two", silent: map[string]time.Duration{"keeper1": 7 * s, "keeper2": 8 * s}, why: "no other healthy standby is close enough to it"},
		{name: "the master knows how far its standbys are", is: func(c *plantest.Cluster) { ahead(c, much) }, heir: "keeper1", least: s / 2, most: s},
		{name: "a little behind", is: func(c *plantest.Cluster) { ahead(c, much-500) }, heir: "keeper1", least: s / 2, most: s, behind: 500},
		{name: "not behind, as it has reported after the master", is: func(c *plantest.Cluster) {
			says(c, "keeper1", func(st *cluster.PostgresState) { st.XLogPos++ })
		}, heir: "keeper1", least: s / 2, most: s},
		{name: "too far behind", is: func(c *plantest.Cluster) { ahead(c, 0) }, why: "no other healthy standby is close enough to it"},
		{name: "on another timeline the master's word does not count", is: func(c *plantest.Cluster) {
			ahead(c, much)
			for _, keeper := range []string{"keeper1", "keeper2"} {
				says(c, keeper, func(st *cluster.PostgresState) { st.TimelineID = 7 })
			}
		}, why: "no other healthy standby is close enough to it"},
		{name: "nor on the one before, which the master has left since", is: func(c *plantest.Cluster) {
			ahead(c, much-500)
			says(c, "keeper0", func(st *cluster.PostgresState) {
				st.TimelineID, st.TimelinesHistory = 2, []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 1000 + much}}
			})
		}, why: "no other healthy standby is close enough to it"},
		{name: "a standby whose db was removed is none", is: func(c *plantest.Cluster) {
			says(c, "keeper1", func(st *cluster.PostgresState) { st.UID = "gone" })
		}, heir: "keeper2", least: s / 2, most: s},
		{name: "nor is a keeper without a db", is: func(c *plantest.Cluster) {
			info := c.In.Keepers["keeper1"]
			info.PostgresState = nil
			c.In.Keepers["keeper1"] = info
		}, heir: "keeper2", least: s / 2, most: s},
		{name: "a master that was never seen is given the whole time", is: func(c *plantest.Cluster) {
			info := c.In.Keepers["keeper0"]
			info.PostgresState = nil
			c.In.Keepers["keeper0"] = info
		}, heir: "keeper1", least: 20 * s, most: 21 * s},
		{name: "a standby that is missed meanwhile does not hasten it", silent: map[string]time.Duration{"keeper1": 20*s - s/5}, heir: "keeper2", least: s / 2, most: s},
		{name: "a silent machine is waited for, though a proxy has suspected it", how: plan.Silence, silent: map[string]time.Duration{"proxy1": s}, is: func(c *plantest.Cluster) {
			proxies(c, func(info *cluster.ProxyInfo) { info.Suspect = c.In.Data.Cluster.Status.Master })
		}, heir: "keeper1", least: 20 * s, most: 21 * s},
		{name: "for longer than for as many passes as an election takes", how: plan.Silence, is: func(c *plantest.Cluster) {
			c.In.Data = c.In.Data.Clone()
			c.In.Data.Cluster.Spec.SleepInterval, c.In.Data.Cluster.Spec.FailInterval = &cluster.Duration{Duration: s}, &cluster.Duration{Duration: 300 * s}
		}, heir: "keeper1", least: 300 * s, most: 302 * s},
		{name: "a change of the spec is applied meanwhile", is: func(c *plantest.Cluster) {
			c.In.Data = c.In.Data.Clone()
			c.In.Data.Cluster.Spec.PGParameters = map[string]string{"work_mem": "8MB"}
		}, heir: "keeper1", least: s / 2, most: s},
		{name: "a standby that has not applied its generation is not elected", is: func(c *plantest.Cluster) {
			for _, keeper := range []string{"keeper1", "keeper2"} {
				says(c, keeper, func(st *cluster.PostgresState) { st.Generation-- })
			}
		}, why: "no other healthy standby is close enough to it"},
		{name: "keepers of 0.17 are not confirmed dead", is: func(c *plantest.Cluster) { of017(c, "keeper0", "keeper1", "keeper2") }, heir: "keeper1", least: 25 * s, most: 26 * s},
		{name: "a proxy notices the death where no other keeper does", is: func(c *plantest.Cluster) { of017(c, "keeper1", "keeper2") }, heir: "keeper1", least: s / 2, most: s},
		{name: "another keeper does where no proxy does", is: func(c *plantest.Cluster) {
			proxies(c, func(info *cluster.ProxyInfo) { info.Features = nil })
		}, heir: "keeper1", least: s / 2, most: s},
		{name: "of 0.17 neither does", is: func(c *plantest.Cluster) {
			of017(c, "keeper1", "keeper2")
			proxies(c, func(info *cluster.ProxyInfo) { info.Features = nil })
		}, heir: "keeper1", least: 20 * s, most: 21 * s},
		{name: "what an operator and a switchover ask for is left out", is: func(c *plantest.Cluster) {
			c.In.Data = c.In.Data.Clone()
			c.In.Data.Keepers["keeper1"].Status.ForceFail = true
			c.In.Request = &cluster.SwitchoverRequest{ID: "r", ClusterUID: c.In.Data.Cluster.UID, Master: c.In.Data.Cluster.Status.Master, Target: "keeper2"}
		}, heir: "keeper1", least: s / 2, most: s},
		{name: "a new cluster", is: func(c *plantest.Cluster) {
			c.In.Data = c.In.Data.Clone()
			c.In.Data.Cluster.Status.Phase = cluster.Initializing
		}, why: "no master yet"},
		{name: "no master", is: func(c *plantest.Cluster) {
			c.In.Data = c.In.Data.Clone()
			c.In.Data.Cluster.Status.Master = ""
		}, why: "no master yet"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			c, err := plantest.AtRest(cmp.Or(tt.keepers, 3))
			if err != nil {
				t.Fatal(err)
			}
			if tt.is != nil {
				tt.is(c)
			}
			f := plan.Foresee(c.In, tt.silent, tt.how)
			if f.Keeper != tt.heir || f.After < tt.least || f.After > tt.most || f.Behind != tt.behind || (tt.why == "") != (f.Why == "") || !strings.Contains(f.Why, tt.why) {
				t.Errorf("Foresee = %+v", f)
			}
			if strings.Contains(f.Why, "gone for good") || strings.Contains(f.Why, "master unhealthy") {
				t.Errorf("Foresee speaks as if the master were dead: %s", f.Why)
			}
		})
	}
}

func TestForeseeChangesNothing(t *testing.T) {
	c, err := plantest.AtRest(3)
	if err != nil {
		t.Fatal(err)
	}
	plan.Foresee(c.In, nil, plan.Killed)
	if d, _ := c.Pass(); d.Data != nil {
		t.Error("after Foresee there is something to decide")
	}
}
