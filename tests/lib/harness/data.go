package harness

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
	"stolon/internal/store"
	"stolon/internal/store/kv"
)

// Patch updates the spec with stolonctl.
func (c *Cluster) Patch(patch string) {
	c.t.Helper()
	c.Ctl("update", "--patch", patch)
}

// PatchWithoutWaiting is like Patch, for values that PostgreSQL rejects: they stay in the spec.
func (c *Cluster) PatchWithoutWaiting(patch string) {
	c.t.Helper()
	c.Ctl("update", "--no-wait", "--patch", patch)
}

// TryData reads the cluster data. It returns nil, nil if there is none.
func (c *Cluster) TryData() (*cluster.ClusterData, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	cd, _, err := c.Store.ClusterData(ctx)
	return cd, err
}

// tryState reads everything that the store holds of the cluster.
func (c *Cluster) tryState() (*store.State, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	return c.Store.State(ctx)
}

// Data returns the cluster data, which must exist. It retries failed reads, because an overloaded machine may
// suspend the test for longer than their timeout.
func (c *Cluster) Data() *cluster.ClusterData {
	c.t.Helper()
	var cd *cluster.ClusterData
	Await(c.t, 20*time.Second, "the cluster data can be read", func() (string, bool) {
		var err error
		cd, err = c.TryData()
		return fmt.Sprint(err), err == nil
	})
	if cd == nil || cd.Cluster == nil {
		c.t.Fatal("no cluster data")
	}
	return cd
}

// AwaitData waits until the cluster data satisfies ok.
func (c *Cluster) AwaitData(timeout time.Duration, what string, ok func(*cluster.ClusterData) bool) {
	c.t.Helper()
	Await(c.t, timeout, what, func() (string, bool) {
		_, observed, is := c.checkData(ok)
		return observed, is
	})
}

// checkData reads the cluster data once, and returns it with a summary and the result of ok.
func (c *Cluster) checkData(ok func(*cluster.ClusterData) bool) (cd *cluster.ClusterData, observed string, is bool) {
	cd, err := c.TryData()
	if err != nil {
		return nil, err.Error(), false
	}
	if cd == nil || cd.Cluster == nil {
		return nil, "no cluster data", false
	}
	return cd, Summary(cd), ok(cd)
}

// Summary formats the cluster data on one line.
func Summary(cd *cluster.ClusterData) string {
	var b strings.Builder
	fmt.Fprintf(&b, "phase %s, master %s, route %q to %d proxies, generation %d", cd.Cluster.Status.Phase,
		cd.Cluster.Status.Master, cd.Proxy.Spec.MasterDBUID, len(cd.Proxy.Spec.EnabledProxies), cd.Proxy.Generation)
	for _, uid := range cluster.SortedKeys(cd.Keepers) {
		fmt.Fprintf(&b, "; %s healthy=%t", uid, cd.Keepers[uid].Status.Healthy)
		if db := cd.DBOf(uid); db != nil {
			fmt.Fprintf(&b, " %s %s %d/%d healthy=%t", db.UID, db.Spec.Role, db.Generation, db.Status.CurrentGeneration,
				db.Status.Healthy)
			if db.Spec.SynchronousReplication {
				fmt.Fprintf(&b, " sync=%v known=%v",
					append(slices.Clone(db.Spec.SynchronousStandbys), db.Spec.ExternalSynchronousStandbys...),
					db.Status.SynchronousStandbys)
			}
		}
	}
	return b.String()
}

func (c *Cluster) showData() {
	cd, err := c.TryData()
	if err != nil || cd == nil || cd.Cluster == nil {
		c.t.Logf("cluster data: %v %v", cd, err)
		return
	}
	b, err := json.MarshalIndent(cd, "", " ")
	if err != nil {
		return
	}
	if keepFile(c.t, "clusterdata.json", b) != "" {
		c.t.Logf("cluster data: %s", Summary(cd))
		return
	}
	c.t.Logf("cluster data: %s\n%s", Summary(cd), b)
}

// Roles returns the elected master's keeper and the keepers of all other dbs.
func (c *Cluster) Roles() (master *Keeper, standbys []*Keeper) {
	c.t.Helper()
	cd := c.Data()
	for _, k := range c.Keepers {
		switch db := cd.DBOf(k.UID); {
		case db == nil:
		case db.UID == cd.Cluster.Status.Master:
			master = k
		default:
			standbys = append(standbys, k)
		}
	}
	if master == nil {
		c.t.Fatalf("no master: %s", Summary(cd))
	}
	return master, standbys
}

// SyncStandby returns the keeper of a synchronous standby, or of any standby with asynchronous
// replication.
func (c *Cluster) SyncStandby() *Keeper {
	c.t.Helper()
	master, standbys := c.Roles()
	listed := c.DB(master).Spec.SynchronousStandbys
	for _, k := range standbys {
		if len(listed) == 0 || slices.Contains(listed, c.DB(k).UID) {
			return k
		}
	}
	c.t.Fatalf("no keeper has one of the standbys %v", listed)
	return nil
}

// DB returns the keeper's DB, or one with an empty UID if it has none.
func (c *Cluster) DB(k *Keeper) *cluster.DB {
	c.t.Helper()
	if db := c.Data().DBOf(k.UID); db != nil {
		return db
	}
	return &cluster.DB{Spec: &cluster.DBSpec{}}
}

// AwaitHealthy waits until n DBs are healthy and have applied their specs, the standbys follow the master, those that
// it lists are known to be in sync, and all running proxies route to it. Each poll checks all of that, because the
// master may change meanwhile.
func (c *Cluster) AwaitHealthy(timeout time.Duration, n int) {
	c.t.Helper()
	Await(c.t, timeout, fmt.Sprintf("%d dbs are healthy and the route is open", n), func() (string, bool) {
		return c.checkHealthy(n, func(*cluster.ClusterData) bool { return true })
	})
}

// IsHealthyAndSynchronous checks the conditions of AwaitHealthy and AwaitSynchronous once.
func (c *Cluster) IsHealthyAndSynchronous(n int) (observed string, ok bool) {
	return c.checkHealthy(n, isSynchronous)
}

func (c *Cluster) checkHealthy(n int, also func(*cluster.ClusterData) bool) (observed string, ok bool) {
	cd, observed, ok := c.checkData(func(cd *cluster.ClusterData) bool { return isHealthy(cd, n) && also(cd) })
	if !ok {
		return observed, false
	}
	i := slices.IndexFunc(c.Keepers, func(k *Keeper) bool { return k.UID == cd.Master().Spec.KeeperUID })
	if i < 0 {
		return "the master's keeper is none of ours: " + observed, false
	}
	master := c.Keepers[i]
	const senders = "select count(*) from pg_stat_replication where state = 'streaming' and application_name <> '" +
		otherSite + "' and pid not in " +
		"(select active_pid from pg_replication_slots where slot_type = 'logical' and active)"
	if observed, ok := master.SQL().answers(senders, strconv.Itoa(n-1)); !ok {
		return observed, false
	}
	for _, p := range c.Proxies {
		if !p.Running() {
			continue
		}
		if observed, ok := p.SQL().answers(serverPort, master.Port); !ok {
			return observed, false
		}
	}
	return "", true
}

// isHealthy reports whether the cluster data has n healthy DBs and a route.
func isHealthy(cd *cluster.ClusterData, n int) bool {
	master := cd.Master()
	if !cd.IsMasterRouted() || len(cd.DBs) != n {
		return false
	}
	for _, db := range cd.DBs {
		if !db.Status.Healthy || db.Status.CurrentGeneration != db.Generation {
			return false
		}
		if f := db.Spec.FollowConfig; db != master && (f == nil || f.DBUID != master.UID) {
			return false
		}
	}
	return len(master.Spec.Followers) == n-1 && !awaitsSynchronousStandby(cd)
}

// awaitsSynchronousStandby reports whether a standby has yet to be listed, or to be known to be in sync.
func awaitsSynchronousStandby(cd *cluster.ClusterData) bool {
	master := cd.Master()
	if !cd.Cluster.Spec.Settings().Synchronous() {
		return false
	}
	if len(master.Spec.SynchronousStandbys) > 0 {
		return !slices.Equal(master.Spec.SynchronousStandbys, master.Status.SynchronousStandbys)
	}
	return slices.ContainsFunc(master.Spec.Followers, func(uid string) bool {
		return cd.Keepers[cd.DBs[uid].Spec.KeeperUID].MayBeSynchronous()
	})
}

// serverPort identifies the instance behind a connection.
const serverPort = "select inet_server_port()"

// AwaitMaster waits until the keeper's db is the elected master and serves as one.
func (c *Cluster) AwaitMaster(timeout time.Duration, k *Keeper) {
	c.t.Helper()
	c.AwaitData(timeout, k.UID+" is master", func(cd *cluster.ClusterData) bool {
		m := cd.Master()
		return m != nil && m.Spec.KeeperUID == k.UID && m.Status.Healthy && m.Status.CurrentGeneration == m.Generation
	})
	k.SQL().AwaitQuery(timeout, "select pg_is_in_recovery()", "false")
}

// AwaitNewMaster waits until the DB of another keeper is the routed master, and returns that keeper.
func (c *Cluster) AwaitNewMaster(timeout time.Duration, than *Keeper) *Keeper {
	c.t.Helper()
	c.AwaitData(timeout, "another is master", func(cd *cluster.ClusterData) bool {
		m := cd.Master()
		return m != nil && m.Spec.KeeperUID != than.UID && cd.IsMasterRouted()
	})
	master, _ := c.Roles()
	return master
}

// WantSameMaster fails the test if the master or its route changes within d.
func WantSameMaster(t testing.TB, c *Cluster, d time.Duration) {
	t.Helper()
	was := c.Data().Cluster.Status.Master
	Consistently(t, d, "the master stays", func() (string, bool) {
		cd := c.Data()
		return Summary(cd), cd.Cluster.Status.Master == was && cd.IsMasterRouted()
	})
}

// AwaitRoute waits until every running proxy routes to the keeper's instance.
func (c *Cluster) AwaitRoute(timeout time.Duration, k *Keeper) {
	c.t.Helper()
	for _, p := range c.Proxies {
		if p.Running() {
			p.SQL().AwaitQuery(timeout, serverPort, k.Port)
		}
	}
}

// AwaitCaughtUp waits until the standbys have replayed all of the master's WAL and their keepers have
// reported it, so that they are eligible. The cluster data may lag, because a change of positions
// alone isn't written at once.
func (c *Cluster) AwaitCaughtUp(timeout time.Duration, master *Keeper, standbys ...*Keeper) {
	c.t.Helper()
	want := master.SQL().Query("select pg_current_wal_lsn()")
	for _, s := range standbys {
		s.SQL().AwaitQuery(timeout, "select pg_last_wal_replay_lsn() >= '"+want+"'", "true")
	}
	position, err := wal.ParseLSN(want)
	if err != nil {
		c.t.Fatal(err)
	}
	Await(c.t, timeout, "the standbys have reported the master's position, "+want, func() (string, bool) {
		st, err := c.tryState()
		if err != nil {
			return err.Error(), false
		}
		for _, s := range standbys {
			rep := st.Keepers[s.UID].PostgresState
			if rep == nil || rep.XLogPos < position {
				return fmt.Sprintf("%s reports %+v", s.UID, rep), false
			}
		}
		return "", true
	})
}

// AwaitHeartbeats waits until each of the keepers has published another heartbeat.
func (c *Cluster) AwaitHeartbeats(timeout time.Duration, keepers ...*Keeper) {
	c.t.Helper()
	var before map[string]cluster.KeeperInfo
	Await(c.t, timeout, "the keepers publish a heartbeat", func() (string, bool) {
		st, err := c.tryState()
		if err != nil {
			return err.Error(), false
		}

		if before == nil {
			before = st.Keepers
		}
		for _, k := range keepers {
			if st.Keepers[k.UID].InfoUID == before[k.UID].InfoUID {
				return k.UID + " has not", false
			}
		}
		return "", true
	})
}

// AwaitSynchronous waits until the master has synchronous standbys and all of
// them are known in sync.
func (c *Cluster) AwaitSynchronous(timeout time.Duration) {
	c.t.Helper()
	c.AwaitData(timeout, "the synchronous standbys are known in sync", isSynchronous)
}

func isSynchronous(cd *cluster.ClusterData) bool {
	m := cd.Master()
	return m != nil && len(m.Spec.SynchronousStandbys) > 0 && len(m.Spec.ExternalSynchronousStandbys) == 0 &&
		slices.Equal(m.Spec.SynchronousStandbys, m.Status.SynchronousStandbys)
}

// Leader waits for a running sentinel to be the leader, and returns it. A dead leader's session takes
// some time to expire.
func (c *Cluster) Leader() *Sentinel {
	c.t.Helper()
	var leader *Sentinel
	Await(c.t, 20*time.Second, "one of the sentinels leads", func() (string, bool) {
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		defer cancel()
		uid, err := c.Store.Raw().Leader(ctx, c.Store.Raw().ElectionKey())
		for _, s := range c.Sentinels {
			if err == nil && uid != "" && s.UID() == uid {
				leader = s
			}
		}
		return fmt.Sprint(uid, err), leader != nil
	})
	return leader
}

// LeadAs017 makes the test the leading sentinel, one of 0.17 with that uid, until
// it resigns. No other sentinel may run.
func (c *Cluster) LeadAs017(uid string) (resign func()) {
	c.t.Helper()
	candidacy, err := c.Store.Raw().Campaign(c.t.Context(), c.Store.Raw().ElectionKey(), uid, time.Minute)
	if err == nil {
		_, err = c.Store.Raw().Commit(
			c.t.Context(),
			nil,
			[]kv.Op{{Key: c.Store.Raw().SentinelKey(uid), Value: store.Encode(cluster.SentinelInfo{UID: uid})}},
		)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return func() {
		if err := candidacy.Resign(c.t.Context()); err != nil {
			c.t.Fatal(err)
		}
	}
}
