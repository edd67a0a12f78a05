package reconcile

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

var update = flag.Bool("update", false, "rewrite testdata/situations.txt")

// TestSituations compares the steps for each situation, alone and in pairs, with testdata/situations.txt. So a
// condition that is removed or inverted shows somewhere. The file lists the pairs whose step differs from both single
// ones, those that cancel each other, and which situation prevails. After a change of the decisions, regenerate it with
// "go test ./internal/keeper/reconcile -update" and review the diff.
func TestSituations(t *testing.T) {
	const file = "testdata/situations.txt"
	var out strings.Builder
	for _, w := range baselines {
		w.describe(&out)
	}
	if *update {
		if err := os.WriteFile(file, []byte(out.String()), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	got, want := strings.Split(out.String(), "\n"), strings.Split(string(b), "\n")
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Fatalf("%s:%d: got\n%s\nwant\n%s\nIf that is intended, run this test with -update and review the diff", file, i+1,
				got[i], want[i])
		}
	}
	if len(got) != len(want) {
		t.Errorf("%d lines, want %d", len(got), len(want))
	}
}

// baseline is an input to which the situations are applied, and the DB that they concern.
type baseline struct {
	name, db string
	in       func() Input
}

// describe writes the steps for all situations and pairs.
func (w baseline) describe(out *strings.Builder) {
	alone := map[string]string{}
	decide := func(deviations ...situation) string {
		in := w.in()
		for _, s := range deviations {
			s.apply(&in, in.Data.DBs[w.db])
		}
		return describeStep(Next(in))
	}
	normal := decide()
	fmt.Fprintf(out, "%s: %s\n", w.name, normal)
	for _, s := range situations {
		if alone[s.name] = decide(s); alone[s.name] != normal {
			fmt.Fprintf(out, "\t%s: %s\n", s.name, alone[s.name])
		}
	}
	prevails := map[string][]string{}
	for i, a := range situations {
		for _, b := range situations[i+1:] {
			one, other := alone[a.name], alone[b.name]
			switch got := decide(a, b); {
			case got != one && got != other, got == normal && one != other:
				fmt.Fprintf(out, "\t%s, %s: %s\n", a.name, b.name, got)
			case one == normal || other == normal || one == other:
			case got == one:
				prevails[a.name] = append(prevails[a.name], b.name)
			default:
				prevails[b.name] = append(prevails[b.name], a.name)
			}
		}
	}
	for _, s := range situations {
		if over := prevails[s.name]; len(over) > 0 {
			fmt.Fprintf(out, "\t%s prevails over: %s\n", s.name, strings.Join(over, ", "))
		}
	}
}

var baselines = []baseline{
	{"a master", "db1", masterInput},
	{"a standby", "db2", standbyInput},
	{"an elected standby", "db2", func() Input { in := standbyInput(); elect(&in); return in }},
	{"an instance to start as master", "db1", func() Input { in := masterInput(); down(&in); return in }},
	{
		"an old master to become a standby",
		"db4",
		func() Input { in := masterInput(); assignResync(&in); setWALEnd(&in, 100); return in },
	},
	{
		"a keeper with a db to initialize",
		"db1",
		func() Input { in := masterInput(); assignInit(&in); in.Stored.Origin.ClusterUID = "c"; return in },
	},
	{"a standby cluster's master", "db1", func() Input {
		return standbyClusterInput(&cluster.StandbySettings{PrimaryConninfo: "host=outside"}, "fetch %f")
	}},
	{"a master with a raised limit", "db1", func() Input {
		in := masterInput()
		raiseLimit(&in)
		in.Records.RestartNeedsTurn = true
		return in
	}},
	{
		"a standby with a lowered limit",
		"db2",
		func() Input { in := standbyInput(); raiseLimit(&in); lowerLimit(&in, 200); return in },
	},
}

// situation is one deviation from a baseline.
type situation struct {
	name  string
	apply func(in *Input, db *cluster.DB)
}

var situations = []situation{
	{"down", func(in *Input, _ *cluster.DB) { down(in) }},
	{"running", func(in *Input, _ *cluster.DB) { in.Observed.Running = true }},
	{"listening elsewhere", func(in *Input, _ *cluster.DB) { in.Observed.Address, in.Observed.Port = "host9", "5432" }},
	{"not answering", func(in *Input, _ *cluster.DB) { in.Observed.Queried, in.Observed.Primary = false, false }},
	{"data of the other role", func(in *Input, _ *cluster.DB) { in.Observed.StandbySignal = !in.Observed.StandbySignal }},
	{"no data", func(in *Input, _ *cluster.DB) { in.Observed.Initialized = false }},
	{"damaged", func(in *Input, _ *cluster.DB) { in.Observed.Initialized, in.Observed.Damaged = false, "unreadable" }},
	{"zombie postmaster", func(in *Input, _ *cluster.DB) { in.State.Zombie = Zombie{PID: 7, Since: in.Now} }},
	{"new process", func(in *Input, _ *cluster.DB) { in.Process.BootUUID, in.Process.Registered = "new", false }},
	{"unknown keeper", func(in *Input, _ *cluster.DB) { delete(in.Data.Keepers, in.Process.KeeperUID) }},
	{"another db's data", func(in *Input, _ *cluster.DB) { in.Stored.DB.UID = "db9" }},
	{"initializing", func(in *Input, db *cluster.DB) { in.Stored.DB = state.DB{UID: db.UID, Initializing: true} }},
	{"data intact", func(in *Input, _ *cluster.DB) { in.Stored.Rejoin.IntactFor = in.Stored.DB.UID }},
	{"later generation applied", func(in *Input, db *cluster.DB) { in.Stored.DB.Generation = db.Generation + 1 }},
	{"no generation applied", func(in *Input, _ *cluster.DB) { in.Stored.DB.Generation = 0 }},
	{"new generation", func(_ *Input, db *cluster.DB) { db.Generation++ }},
	{"another master", func(in *Input, _ *cluster.DB) { in.Data.Cluster.Status.Master = "db8" }},
	{"not yet initialized", func(in *Input, _ *cluster.DB) { in.Data.Cluster.Status.Phase = cluster.Initializing }},
	{"initMode new", func(_ *Input, db *cluster.DB) { db.Spec.InitMode = cluster.InitNew }},
	{"initMode existing", func(_ *Input, db *cluster.DB) { db.Spec.InitMode = cluster.InitExisting }},
	{"initMode pitr", func(_ *Input, db *cluster.DB) {
		db.Spec.InitMode, db.Spec.PITRConfig = cluster.InitPITR, &cluster.PITRConfig{}
	}},
	{"unknown configuration", func(in *Input, _ *cluster.DB) { in.State.Applied = nil }},
	{"unconfirmed list", func(in *Input, _ *cluster.DB) {
		if in.State.Applied != nil {
			in.State.Applied.ListState = conf.ListUnknown
		}
	}},
	{"empty list", func(in *Input, _ *cluster.DB) { setActiveList(in, "") }},
	{"another list", func(in *Input, _ *cluster.DB) { setActiveList(in, "stolon_db9") }},
	{"users locked out", func(in *Input, _ *cluster.DB) { in.State.UsersLockedOut = true }},
	{"nobody in sync", func(in *Input, _ *cluster.DB) { in.Observed.InSync = nil }},
	{"another db elected", func(in *Input, _ *cluster.DB) {
		if in.Process.KeeperUID == "keeper1" && in.Data.DBs["db1"] != nil {
			elect(in)
		}
	}},
	{"opposite role", func(_ *Input, db *cluster.DB) {
		db.Spec.Role = map[cluster.Role]cluster.Role{
			cluster.RoleMaster: cluster.RoleStandby, cluster.RoleStandby: cluster.RoleMaster,
		}[db.Spec.Role]
	}},
	{"archive_mode on", func(_ *Input, db *cluster.DB) {
		db.Spec.PGParameters = map[string]string{"archive_mode": "on", "restore_command": "get %f"}
	}},
	{"a limit lowered", func(in *Input, _ *cluster.DB) {
		in.Observed.StandbyMinimums = map[string]int{"max_connections": 300}
	}},
	{"target timeline in files", func(in *Input, _ *cluster.DB) { setTargetTimeline(in, "latest") }},
	{"inherited parameters", func(in *Input, db *cluster.DB) {
		db.Spec.IncludePreviousConfig, in.Stored.DB.InitPGParameters = true, map[string]string{"archive_mode": "before"}
	}},
	{"removed follower", func(in *Input, db *cluster.DB) {
		db.Spec.Followers = append(db.Spec.Followers, "db7")
		in.Observed.Slots = append(in.Observed.Slots, postgresql.Slot{Name: "stolon_db7", Active: true})
	}},
	{"asynchronous", func(in *Input, _ *cluster.DB) {
		off := false
		in.Data.Cluster.Spec.SynchronousReplication = &off
		for _, db := range in.Data.DBs {
			db.Spec.SynchronousReplication, db.Spec.SynchronousStandbys = false, nil
		}
	}},
	{"unknown slots", func(in *Input, _ *cluster.DB) { in.Observed.Slots = nil }},
	{"other slots", func(in *Input, _ *cluster.DB) {
		in.Observed.Slots = []postgresql.Slot{
			{Name: "stolon_db7"}, {Name: "stolon_db6", Active: true}, {Name: "mine"}, {Name: "stolon_app", Logical: true},
		}
	}},
	{"slots of a master", func(in *Input, _ *cluster.DB) {
		in.Stored.MasterSlots = state.MasterSlots{Present: true, DB: in.Stored.DB.UID}
	}},
	{"own slot requested", func(_ *Input, db *cluster.DB) {
		db.Spec.Followers, db.Spec.AdditionalReplicationSlots = append(db.Spec.Followers, db.UID), []string{"more"}
	}},
	{"restart due", func(in *Input, _ *cluster.DB) { in.Observed.PendingRestart = true }},
	{"restarted", func(in *Input, _ *cluster.DB) { in.State.Restart = RestartComplete }},
	{"automatic restarts", func(in *Input, _ *cluster.DB) { on := true; in.Data.Cluster.Spec.AutomaticPgRestart = &on }},
	{"standbys healthy", func(in *Input, _ *cluster.DB) {
		for _, db := range in.Data.DBs {
			db.Status.Healthy, db.Status.CurrentGeneration = true, db.Generation
		}
	}},
	{"standbys unhealthy", func(in *Input, _ *cluster.DB) {
		for _, db := range in.Data.DBs {
			db.Status.Healthy = false
		}
	}},
	{"just promoted", func(in *Input, db *cluster.DB) { in.Stored.Promotion.DB = db.UID }},
	{"timeline registered", func(in *Input, _ *cluster.DB) { in.State.RegisteredTimeline = in.Observed.Timeline() }},
	{"lost WAL", func(in *Input, db *cluster.DB) { in.State.LostWALDB = db.UID }},
	{"followed another", func(in *Input, _ *cluster.DB) { in.Stored.Followed.DB = "db0" }},
	{"ambiguous timeline", func(in *Input, _ *cluster.DB) { in.Records.AmbiguousTimeline = true }},
	{"unknown end", func(in *Input, _ *cluster.DB) { forgetWALEnd(in) }},
	{"end past the fork", func(in *Input, _ *cluster.DB) {
		in.Observed.WALEnd = postgresql.WALEnd{Timeline: 1, Position: 101, SegmentSize: 16 << 20, Exact: true}
	}},
	{"end on the same timeline", func(in *Input, _ *cluster.DB) {
		in.Observed.WALEnd = postgresql.WALEnd{Timeline: 2, Position: 100, SegmentSize: 16 << 20, Exact: true}
	}},
	{"end of a later timeline", func(in *Input, _ *cluster.DB) {
		in.Observed.WALEnd = postgresql.WALEnd{Timeline: 3, Position: 100, SegmentSize: 16 << 20, Exact: true}
	}},
	{"end not found", func(in *Input, _ *cluster.DB) { failRecovery(in) }},
	{"did not stream", func(in *Input, _ *cluster.DB) { failFollow(in) }},
	{"base backup complete", func(in *Input, _ *cluster.DB) { completeBackup(in) }},
	{"later report of source", func(in *Input, _ *cluster.DB) { in.Records.Followed = followedReport("db2", true) }},
	{"unhealthy report of source", func(in *Input, _ *cluster.DB) { in.Records.Followed = followedReport("db2", false) }},
	{"report of a third db", func(in *Input, _ *cluster.DB) { in.Records.Followed = followedReport("db3", true) }},
	{"no followConfig", func(in *Input, db *cluster.DB) { db.Spec.FollowConfig = nil }},
	{"unknown followed db", func(_ *Input, db *cluster.DB) {
		db.Spec.FollowConfig = &cluster.FollowConfig{Type: cluster.FollowInternal, DBUID: "db7"}
	}},
	{"addresses unknown", func(in *Input, _ *cluster.DB) {
		for _, db := range in.Data.DBs {
			db.Status.ListenAddress = ""
		}
	}},
	{"WAL gone", func(in *Input, _ *cluster.DB) {
		for _, db := range in.Data.DBs {
			db.Status.OlderWalFile = "000000010000000000000001"
		}
	}},
	{"no rewind", func(_ *Input, db *cluster.DB) { db.Spec.UsePgrewind = !db.Spec.UsePgrewind }},
	{"another system", func(in *Input, _ *cluster.DB) { in.Observed.SystemID = "8" }},
	{"unknown system", func(in *Input, _ *cluster.DB) { in.Observed.SystemID = "" }},
	{"another cluster's data", func(in *Input, _ *cluster.DB) { in.Stored.Origin.ClusterUID = "old" }},
	{"of an unknown cluster", func(in *Input, _ *cluster.DB) { in.Stored.Origin.ClusterUID = "" }},
	{"of a cluster never used", func(in *Input, _ *cluster.DB) { in.Stored.Origin.New = true }},
	{"discard allowed", func(in *Input, _ *cluster.DB) { in.Records.DiscardAllowed = true }},
	{"a later timeline", func(in *Input, _ *cluster.DB) { setTimeline(in, 3) }},
	{"preparing a switchover", func(in *Input, db *cluster.DB) { in.Switchover = handingOver(db, cluster.Preparing) }},
	{"stopping for a switchover", func(in *Input, db *cluster.DB) { in.Switchover = handingOver(db, cluster.Stopping) }},
	{"shipping for a switchover", func(in *Input, db *cluster.DB) { in.Switchover = handingOver(db, cluster.Replaying) }},
	{
		"rolling back a switchover",
		func(in *Input, db *cluster.DB) { in.Switchover = handingOver(db, cluster.RollingBack) },
	},
	{"another cluster's switchover", func(in *Input, db *cluster.DB) {
		in.Switchover = handingOver(db, cluster.Stopping)
		in.Switchover.ClusterUID = "old"
	}},
	{"another master's switchover", func(in *Input, db *cluster.DB) {
		in.Switchover = handingOver(db, cluster.Stopping)
		in.Switchover.Master = "db7"
	}},
	{
		"handover done",
		func(in *Input, _ *cluster.DB) {
			in.State.SwitchoverProgress = cluster.SwitchoverProgress{Attempt: "a1", Stopped: true}
		},
	},
	{"handover failed", func(in *Input, _ *cluster.DB) {
		in.State.SwitchoverProgress = cluster.SwitchoverProgress{Attempt: "a1", Failed: "it hangs"}
	}},
	{
		"handover of another attempt",
		func(in *Input, _ *cluster.DB) {
			in.State.SwitchoverProgress = cluster.SwitchoverProgress{Attempt: "a0", Stopped: true}
		},
	},
	{"stopped for a switchover", func(in *Input, _ *cluster.DB) { in.State.StopCause = StoppedForSwitchover }},
	{"logical slots", func(in *Input, _ *cluster.DB) {
		on := true
		in.Data.Cluster.Spec.PGParameters = map[string]string{"wal_level": "logical"}
		in.Data.Cluster.Status.LogicalSlots = recordedSlots(in, cluster.SlotValid)
		in.Observed.MajorVersion, in.Data.Cluster.Spec.SyncLogicalSlots = 17, &on
	}},
	{"PostgreSQL 16", func(in *Input, _ *cluster.DB) { in.Observed.MajorVersion = 16 }},
	{"new pgHBA", func(_ *Input, db *cluster.DB) { db.Spec.PGHBA = []string{"host a", "host b"} }},
	{"rejected pgHBA", func(in *Input, _ *cluster.DB) {
		in.State.Rejected = conf.Rejected{HBA: []string{"host a", "host b"}, HBAIndex: 1}
	}},
	{"old pgHBA", func(in *Input, _ *cluster.DB) {
		in.State.LastGood = conf.LastGood{HBA: []string{"host old"}}
	}},
	{"accepted pgHBA", func(in *Input, _ *cluster.DB) {
		in.State.LastGood = conf.LastGood{HBA: []string{"host a", "host b"}}
	}},
}

func setActiveList(in *Input, names string) {
	if in.State.Applied != nil {
		in.State.Applied.Parameters[conf.SyncStandbyNames], in.State.Applied.ListState = names, conf.ListActive
	}
}

func followedReport(uid string, healthy bool) *cluster.PostgresState {
	return &cluster.PostgresState{
		UID:              uid,
		Healthy:          healthy,
		TimelineID:       2,
		XLogPos:          200,
		TimelinesHistory: []cluster.TimelineHistory{{TimelineID: 1, SwitchPoint: 101}},
	}
}

func handingOver(db *cluster.DB, phase cluster.SwitchoverPhase) *cluster.Switchover {
	return &cluster.Switchover{
		Attempt: "a1", Purpose: cluster.ForSwitchover, ClusterUID: "c", Master: db.UID, Target: "db3", Phase: phase,
	}
}

// stepNames are the names in testdata/situations.txt that differ from the lower-case type names.
var stepNames = map[string]string{
	"Done": "none", "Idle": "none", "InitNew": "initdb", "FindWALEnd": "end", "ChangeSlots": "slots",
	"RegisterTimeline": "register", "RecordGeneration": "record", "PrepareSwitchover": "prepare",
	"InitPITR": "restore",
}

// describeStep returns what a step does, how, and why.
func describeStep(step Step) string {
	name := strings.TrimPrefix(kind(step), "reconcile.")
	out := []string{cmp.Or(stepNames[name], strings.ToLower(name))}
	add := func(is bool, format string, args ...any) {
		if is {
			out = append(out, fmt.Sprintf(format, args...))
		}
	}
	run := runOf(step)
	add(run.Mode != "", "as %s", run.Mode)
	add(run.UsersLockedOut, "without users")
	add(run.ForeignArchive, "without its archive")
	slots, _ := step.(ChangeSlots)
	switch s := step.(type) {
	case Reload:
		add(s.NeedsProof, "with a checkpoint")
	case Resync:
		add(tries(s, Follow), "as it is")
		add(tries(s, Rewind), "by a rewind")
		add(true, "of %s", s.FollowedDB)
	case Refuse:
		add(s.NeedsResync, "for a resync")
	case Promote:
		add(s.Phase != CatchUp, "phase %d", s.Phase)
		add(true, "as primary")
		slots = s.Slots
	case RecordGeneration:
		add(s.Generation != 0, "%d", s.Generation)
	case PrepareSwitchover, StopForSwitchover:
		add(true, "for the switchover")
	}
	add(len(slots.Create) > 0, "+%v", slots.Create)
	add(len(slots.Drop) > 0, "-%v", slots.Drop)
	if run.Config.Parameters != nil {
		add(true, "(%s)", describeConfig(run.Config))
	}
	why := []rune(step.Why().String())
	if strings.Contains(string(why), "%!") {
		return "the arguments of a reason don't match its text: " + string(why)
	}
	return strings.Join(out, " ") + cmp.Or("; "+string(why[:min(len(why), 70)]), "")
}

// describeConfig returns the notable settings of a configuration.
func describeConfig(c conf.Config) string {
	out := []string{fmt.Sprintf("waits for %q", c.Parameters[conf.SyncStandbyNames])}
	if admitsUsers(c) {
		out = append(out, "users admitted")
	}
	if r := c.Recovery; r != nil {
		out = append(out, fmt.Sprintf("follows %t to %s", r.PrimaryConninfo != "", r.TargetTimeline))
	}
	for name, usual := range map[string]string{
		conf.RetryInterval:       "2s",
		"wal_keep_size":          "128",
		"hot_standby":            "on",
		"sync_replication_slots": "",
		"hot_standby_feedback":   "",
		conf.SyncStandbySlots:    "",
		"archive_mode":           "",
	} {
		if v := c.Parameters[name]; v != usual {
			out = append(out, name+" "+v)
		}
	}
	slices.Sort(out)
	if i := slices.IndexFunc(c.HBA, func(l string) bool {
		return l == "host a" || l == "host b" || l == "host old"
	}); i >= 0 {
		out = append(out, fmt.Sprint(c.HBA[i:len(c.HBA)-1]))
	}
	return strings.Join(out, ", ")
}
