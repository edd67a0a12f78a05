// Package plantest builds healthy clusters of any size for tests and benchmarks. It simulates keepers
// that apply the cluster data at once, and lets package plan do the rest.
package plantest

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/plan"
)

// Cluster is a cluster at one instant, as its leading sentinel knows it.
type Cluster struct {
	In    plan.Input
	State detector.State
	// OnPass, unless nil, is called with each decision of Tick, before In has changed.
	OnPass func(plan.Decision)

	heartbeats int
}

// Idle returns a cluster with that many keepers and two proxies, about which there is nothing to decide.
// Every process has sent a heartbeat that State has not observed yet.
func Idle(keepers int) (*Cluster, error) {
	created, standbys := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC), uint16(max(keepers, 1))
	spec := &cluster.Spec{InitMode: new(cluster.InitNew), MaxStandbys: &standbys, MaxStandbysPerSender: &standbys}

	dbs := 0
	c := &Cluster{In: plan.Input{
		View: cluster.View{
			Data:    cluster.New("cluster1", spec, created),
			Keepers: map[string]cluster.KeeperInfo{},
			Proxies: map[string]cluster.ProxyInfo{},
		},
		Now:          mono.Time(time.Hour),
		Wall:         created,
		StoreTimeout: 5 * time.Second,
		NewUID:       func() string { dbs++; return "db" + strconv.Itoa(dbs) },
		Pick:         func(int) int { return 0 },
	}}

	for range 60 {
		c.publish(keepers)
		if d, _ := c.Pass(); d.Data == nil && len(c.In.Data.DBs) == keepers {
			return c, nil
		}
		if err := c.converge(); err != nil {
			return nil, err
		}
		c.In.Now, c.In.Wall = c.In.Now.Add(time.Second), c.In.Wall.Add(time.Second)
	}
	return nil, fmt.Errorf("after a minute %d of %d keepers have a db", len(c.In.Data.DBs), keepers)
}

// Pass observes the view and decides, as the leading sentinel does after a read. It doesn't modify c.
func (c *Cluster) Pass() (plan.Decision, detector.State) {
	state := c.State
	state.Observe(c.In.View, c.In.Now, true)
	return plan.Next(c.In, state), state
}

// Tick lets a second pass, in which each process sends a heartbeat and the sentinel writes all that it decides. edit
// changes the keepers' heartbeats.
func (c *Cluster) Tick(edit func(*cluster.KeeperInfo)) error {
	c.In.Now, c.In.Wall = c.In.Now.Add(time.Second), c.In.Wall.Add(time.Second)
	c.publish(len(c.In.Keepers))
	for uid, info := range c.In.Keepers {
		edit(&info)
		c.In.Keepers[uid] = info
	}
	return c.converge()
}

// converge runs passes until there is nothing more to write.
func (c *Cluster) converge() error {
	for range 20 {
		var d plan.Decision
		if d, c.State = c.Pass(); c.OnPass != nil {
			c.OnPass(d)
		}
		if d.Data == nil {
			return nil
		}
		c.In.Data, c.In.Records = d.Data, d.Records
	}
	return errors.New("the sentinel doesn't converge")
}

// publish lets every process apply the cluster data and send a heartbeat.
func (c *Cluster) publish(keepers int) {
	cd := c.In.Data
	for n := range keepers {
		uid := "keeper" + strconv.Itoa(n)
		info := cluster.KeeperInfo{
			InfoUID: c.infoUID(), UID: uid, ClusterUID: cd.Cluster.UID, BootUUID: "boot-" + uid,
			Protocol: cluster.CurrentProtocol,
		}
		if db := cd.DBOf(uid); db != nil {
			info.PostgresState = &cluster.PostgresState{
				UID: db.UID, Generation: db.Generation, Healthy: true, ListenAddress: "host" + strconv.Itoa(n), Port: "5432",
				SystemID: "system1", TimelineID: 1, XLogPos: 1000, ReplayPos: 1000,
				Primary: db.Spec.Role == cluster.RoleMaster, ReceiverUp: db.Spec.Role == cluster.RoleStandby,
			}
		}
		c.In.Keepers[uid] = info
	}

	for _, uid := range []string{"proxy1", "proxy2"} {
		c.In.Proxies[uid] = cluster.ProxyInfo{
			InfoUID: c.infoUID(), UID: uid, Generation: cd.Proxy.Generation,
			ProxyTimeout: 15 * time.Second, Protocol: cluster.CurrentProtocol,
		}
	}
}

func (c *Cluster) infoUID() string {
	c.heartbeats++
	return "info" + strconv.Itoa(c.heartbeats)
}
