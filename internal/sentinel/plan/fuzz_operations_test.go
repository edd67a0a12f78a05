package plan_test

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/sentinel/detector"
	"stolon/internal/sentinel/plan"
)

const (
	// maxFuzzedActions limits the length of one run, so that the fuzzer tries many.
	maxFuzzedActions = 16
	randomSeeds      = 60
)

// FuzzOperations applies a sequence of operators' commands and keepers' faults to a cluster of three keepers. Each pair
// of bytes selects one of fuzzedActions and its argument. Every sentinel plans, so a panic would end all of them. The
// leader must also come to rest after each heartbeat, and write only valid cluster data.
func FuzzOperations(f *testing.F) {
	step := func(name string, argument byte) []byte {
		named := func(a fuzzedAction) bool { return a.name == name }
		return []byte{byte(slices.IndexFunc(fuzzedActions, named)), argument}
	}
	upgraded := slices.Concat(step("update", 0), step("upgrade", 0), step("wait", 9))

	f.Add(false, slices.Concat(upgraded, step("update", 1), step("rollback", 0), step("wait", 9)))
	for i, a := range fuzzedActions {
		f.Add(i%2 == 0, slices.Concat(step(a.name, byte(i)), step("wait", 30)))
		f.Add(i%2 != 0, slices.Concat(upgraded, step(a.name, byte(i)), step("rollback", 0), step("wait", 9)))
	}
	// The fuzzer changes few bytes at a time, so it rarely invents a long sequence.
	random := rand.NewChaCha8([32]byte{})
	for i := range randomSeeds {
		actions := make([]byte, 2*maxFuzzedActions)
		_, _ = random.Read(actions) // it never fails
		if i%3 == 0 {
			copy(actions, upgraded)
		}
		f.Add(i%2 == 0, actions)
	}

	f.Fuzz(func(t *testing.T, synchronous bool, actions []byte) {
		c := newFuzzedCluster(t, synchronous)
		for i := 0; i+1 < min(len(actions), 2*maxFuzzedActions); i += 2 {
			action, argument := fuzzedActions[int(actions[i])%len(fuzzedActions)], int(actions[i+1])
			t.Log(action.name, argument)

			c.In.Data, c.In.Records = c.In.Data.Clone(), c.In.Clone()
			action.apply(c, argument)
			if err := c.In.Data.Validate(); err != nil {
				t.Fatalf("the action has made the cluster data invalid: %v", err)
			}
			c.tick(1)
		}
	})
}

// fuzzedCluster is a cluster whose keepers do their part of each operation, unless they have a fault.
type fuzzedCluster struct {
	*upgrading
	faults     map[string]keeperFault // by keeper UID
	operations int
}

// A keeperFault edits a heartbeat. pg is its report, or a dummy if the keeper has no DB.
type keeperFault func(info *cluster.KeeperInfo, pg *cluster.PostgresState)

func newFuzzedCluster(t *testing.T, synchronous bool) *fuzzedCluster {
	c := &fuzzedCluster{upgrading: newUpgrading(t, synchronous), faults: map[string]keeperFault{}}
	c.fault = func(info *cluster.KeeperInfo) {
		if p, sw := info.SwitchoverProgress, c.In.Switchover; p != nil && p.Stopped && sw.Upstream != nil {
			p.Token = &cluster.Token{SystemID: "system1", Timeline: 1, Position: shutdownPosition}
		}

		pg := info.PostgresState
		if pg == nil {
			pg = &cluster.PostgresState{}
		}
		if fault := c.faults[info.UID]; fault != nil {
			fault(info, pg)
		}
	}
	c.OnPass = func(d plan.Decision) {
		plan.Verdicts(c.In, c.State)
		if d.Data == nil {
			return
		}
		if err := d.Data.Validate(); err != nil {
			t.Fatalf("wrote invalid cluster data after %+v: %v", d.Events, err)
		}
	}
	return c
}

// submit adds an operation for the DB, which may be nil.
func (c *fuzzedCluster) submit(kind cluster.OperationKind, db *cluster.DB, args cluster.OperationArgs) {
	if db == nil {
		return
	}
	c.operations++
	args.Timeout = 10 * time.Second
	c.In.Operations[kind] = cluster.Operation{
		ID: "op" + strconv.Itoa(c.operations), Kind: kind, Target: c.In.Data.TargetOf(db), Args: args,
	}
}

// update patches the spec, unless stolonctl would refuse that.
func (c *fuzzedCluster) update(patch string) {
	spec, err := c.In.Data.Cluster.Spec.Patch([]byte(patch))
	if err != nil {
		c.t.Fatalf("%s: %v", patch, err)
	}
	if err := c.In.Data.UpdateSpec(spec, c.In.Wall); err != nil {
		c.t.Log("refused:", err)
	}
}

func fuzzedKeeper(n int) string { return "keeper" + strconv.Itoa(n%3) }

// fuzzedTarget returns the UID of a keeper, or "" for any.
func fuzzedTarget(n int) string { return []string{"", "keeper0", "keeper1", "keeper2"}[n%4] }

type fuzzedAction struct {
	name  string
	apply func(c *fuzzedCluster, argument int)
}

var fuzzedActions = []fuzzedAction{
	{"wait", func(c *fuzzedCluster, n int) { c.tick(n % 32) }},
	{"fault", func(c *fuzzedCluster, n int) { c.faults[fuzzedKeeper(n)] = keeperFaults[n/3%len(keeperFaults)] }},
	{"repair", func(c *fuzzedCluster, n int) { delete(c.faults, fuzzedKeeper(n)) }},
	{"silence", func(c *fuzzedCluster, n int) {
		last := c.In.Keepers[fuzzedKeeper(n)]
		c.faults[last.UID] = func(info *cluster.KeeperInfo, _ *cluster.PostgresState) { *info = last }
	}},
	{"new leader", func(c *fuzzedCluster, _ int) { c.State, c.In.Switchover = detector.State{}, nil }},
	{"withdraw requests", func(c *fuzzedCluster, _ int) { clear(c.In.Operations) }},

	{"update", func(c *fuzzedCluster, n int) { c.update(specPatches[n%len(specPatches)]) }},
	{"init", func(c *fuzzedCluster, n int) {
		spec := &cluster.Spec{
			InitMode: new(cluster.InitExisting), ExistingConfig: &cluster.ExistingConfig{KeeperUID: fuzzedKeeper(n)},
		}
		c.In.Data = cluster.New(c.In.NewUID(), spec, c.In.Wall)
	}},
	{"failkeeper", func(c *fuzzedCluster, n int) {
		if k := c.In.Data.Keepers[fuzzedKeeper(n)]; k != nil {
			k.Status.ForceFail = true
		}
	}},
	{"removekeeper", func(c *fuzzedCluster, n int) {
		cd := c.In.Data
		db := cd.DBOf(fuzzedKeeper(n))
		if db != nil && db == cd.Master() {
			return
		}
		if db != nil {
			delete(cd.DBs, db.UID)
		}
		delete(cd.Keepers, fuzzedKeeper(n))
	}},
	{"reinit", func(c *fuzzedCluster, n int) {
		c.submit(cluster.OpReinit, c.In.Data.DBOf(fuzzedKeeper(n)), cluster.OperationArgs{LastStandby: n%2 == 0})
	}},
	{"switchover", func(c *fuzzedCluster, n int) {
		c.submit(cluster.OpSwitchover, c.In.Data.Master(), cluster.OperationArgs{To: fuzzedTarget(n), Force: n > 127})
	}},
	{"schedule", func(c *fuzzedCluster, n int) {
		cl := c.In.Data.Cluster
		c.In.Scheduled = &cluster.ScheduledSwitchover{
			ClusterUID: cl.UID, Master: cl.Status.Master, Target: fuzzedTarget(n), At: c.In.Wall.Add(3 * time.Second),
		}
	}},
	{"demote", func(c *fuzzedCluster, _ int) {
		upstream := &cluster.StandbyConfig{StandbySettings: &cluster.StandbySettings{PrimaryConninfo: "host=other"}}
		c.submit(cluster.OpSwitchover, c.In.Data.Master(), cluster.OperationArgs{Upstream: upstream})
	}},
	{"promote", func(c *fuzzedCluster, _ int) { c.In.Data.Cluster.Spec = c.In.Data.Cluster.PromotedSpec() }},
	{"pause", func(c *fuzzedCluster, _ int) {
		if plan.PauseRefusal(c.In.View, nil) == "" {
			c.In.Pause = &cluster.Pause{ID: "p", ClusterUID: c.In.Data.Cluster.UID, Until: c.In.Wall.Add(time.Minute)}
		}
	}},
	{"resume", func(c *fuzzedCluster, _ int) {
		if c.In.Pause != nil {
			c.In.Pause = nil
			c.In.Data.ResetMasterHealth()
		}
	}},

	{"upgrade", func(c *fuzzedCluster, n int) {
		request := &cluster.UpgradeRequest{To: 17, Asynchronous: n&2 != 0, DryRun: n > 223}
		if n&1 == 0 {
			request.Parameters = map[string]string{"work_mem": "2MB"}
		}
		c.submit(cluster.OpUpgrade, c.In.Data.Master(), cluster.OperationArgs{Upgrade: request})
	}},
	{"rollback", func(c *fuzzedCluster, n int) {
		if u := c.In.Data.Upgrade(); u.In(cluster.UpgradeRunning, cluster.UpgradeStarting, cluster.UpgradeServed) {
			u.Abort, u.Asynchronous = "requested", n%2 != 0
		}
	}},
	{"finish", func(c *fuzzedCluster, _ int) {
		if u := c.In.Data.Upgrade(); u.In(cluster.UpgradeServed) && u.Abort == "" {
			u.Phase = cluster.UpgradeFinishing
		}
	}},
}

var specPatches = []string{
	`{"pgParameters": {"work_mem": "1MB"}}`,
	`{"pgParameters": null}`,
	`{"pgParameters": {"archive_mode": "on", "archive_command": "true"}}`,
	`{"synchronousReplication": true}`,
	`{"synchronousReplication": false}`,
	`{"minSynchronousStandbys": 0}`,
	`{"minSynchronousStandbys": 2, "maxSynchronousStandbys": 2}`,
	`{"minSynchronousStandbys": 3, "maxSynchronousStandbys": 3}`,
	`{"maxStandbysPerSender": 1}`,
	`{"maxStandbyLag": 0}`,
	`{"fastFailover": false}`,
	`{"failInterval": "6s", "sleepInterval": "1s"}`,
	`{"deadKeeperRemovalInterval": "30s"}`,
	`{"existingConfig": null, "standbyConfig": null}`,
	`{"additionalMasterReplicationSlots": ["slot"], "pgHBA": []}`,
}

var keeperFaults = []keeperFault{
	func(_ *cluster.KeeperInfo, pg *cluster.PostgresState) { pg.Healthy = false },
	func(_ *cluster.KeeperInfo, pg *cluster.PostgresState) { pg.Healthy, pg.StartFailures = false, 2 },
	func(_ *cluster.KeeperInfo, pg *cluster.PostgresState) {
		pg.Healthy, pg.RecoveringFromCrash, pg.Crashes = false, true, 1
	},
	func(_ *cluster.KeeperInfo, pg *cluster.PostgresState) { pg.Crashes = cluster.RepeatedCrashes },
	func(_ *cluster.KeeperInfo, pg *cluster.PostgresState) { pg.Login.Failure = cluster.LoginFails },
	func(_ *cluster.KeeperInfo, pg *cluster.PostgresState) { pg.Generation = 0 },
	func(_ *cluster.KeeperInfo, pg *cluster.PostgresState) { pg.ReceiverUp = false },
	func(_ *cluster.KeeperInfo, pg *cluster.PostgresState) { pg.NeedsResync = true },
	func(_ *cluster.KeeperInfo, pg *cluster.PostgresState) {
		pg.XLogPos, pg.ReplayPos, pg.LostWAL = 500, 500, 1000
	},
	func(_ *cluster.KeeperInfo, pg *cluster.PostgresState) {
		pg.XLogPos, pg.ReplayPos = 10*farLag, 10*farLag
	},
	func(_ *cluster.KeeperInfo, pg *cluster.PostgresState) { pg.TimelineID = 2 },
	func(info *cluster.KeeperInfo, pg *cluster.PostgresState) { info.LostDB, pg.Healthy = pg.UID, false },
	func(info *cluster.KeeperInfo, _ *cluster.PostgresState) { info.PostgresState = nil },
	func(info *cluster.KeeperInfo, _ *cluster.PostgresState) { info.Stopping = true },
	func(info *cluster.KeeperInfo, _ *cluster.PostgresState) { info.Draining = true },
	func(info *cluster.KeeperInfo, _ *cluster.PostgresState) { info.BootUUID += "-restarted" },
	func(info *cluster.KeeperInfo, _ *cluster.PostgresState) { info.Protocol = cluster.LegacyProtocol },
	func(info *cluster.KeeperInfo, _ *cluster.PostgresState) { info.CanBeMaster = new(false) },
	func(info *cluster.KeeperInfo, _ *cluster.PostgresState) { info.SwitchoverProgress = nil },
	func(info *cluster.KeeperInfo, _ *cluster.PostgresState) { info.UpgradeProgress = nil },
	func(info *cluster.KeeperInfo, _ *cluster.PostgresState) {
		if p := info.UpgradeProgress; p != nil {
			p.Errors = []string{"it fails"}
		}
	},
	func(info *cluster.KeeperInfo, _ *cluster.PostgresState) {
		info.DegradedDisks = []cluster.DegradedDisk{{State: cluster.DiskFailing, Unwritable: true}}
	},
}
