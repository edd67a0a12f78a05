package formats

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/atomicfile"
	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/keeper/statefile"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/datadir"
	"stolon/internal/postgresql/pgwal"
	"stolon/internal/postgresql/proc"
	"stolon/internal/postgresql/provision"
	"stolon/internal/postgresql/upgrade"
	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/internal/store/kv/memory"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// forEachFixture runs a subtest for each situation of each format.
func forEachFixture(t *testing.T, test func(t *testing.T, situation string, f Fixture)) {
	for format := range statefile.Format + 1 {
		files, _ := filepath.Glob(fmt.Sprintf("testdata/%d/*.txtar", format)) // a valid pattern
		if len(files) == 0 {
			t.Errorf("format %d has no fixtures; run ./test formats record %[1]d", format)
		}

		for _, file := range files {
			situation := strings.TrimSuffix(filepath.Base(file), ".txtar")
			t.Run(fmt.Sprint(format, "/", situation), func(t *testing.T) {
				text, err := os.ReadFile(file)
				must(t, err)
				f, err := Decode(text)
				must(t, err)
				test(t, situation, f)
			})
		}
	}
}

// opened is a fixture as the programs of this version read it.
type opened struct {
	t   *testing.T
	dir string // has the files

	state    state.State
	upgrader *upgrade.Upgrader
	reader   *datadir.Reader
	data     postgresql.DataDirStatus
	asides   []state.AsideNote
	backlog  []string

	store     *store.State
	timelines store.Timelines
	db        *cluster.DB // that of the keeper, according to the store
}

func open(t *testing.T, f Fixture) opened {
	t.Helper()
	o := opened{t: t}
	o.readFiles(f)
	o.readKeys(f)
	return o
}

func (o *opened) readFiles(f Fixture) {
	dir := o.t.TempDir()
	o.dir = dir
	must(o.t, f.WriteFiles(dir))
	stored, err := statefile.Open(atomicfile.Dir(dir))
	must(o.t, err)
	o.state = stored.State()

	options := proc.Options{DataDir: filepath.Join(dir, "postgres")}
	tracker, programs := proc.NewTracker(options.DataDir), proc.NewRunner("")
	reader := datadir.NewReader(options, tracker, programs)
	o.reader = reader
	discard := func(context.Context, string) (string, error) { return "", os.RemoveAll(options.DataDir) }
	o.upgrader = upgrade.New(options, tracker, programs, upgrade.Instance{SetAside: discard})
	o.data, err = reader.ReadFiles()
	must(o.t, err)
	if recorded, exists := f.Files["postgres/stolon-hints"]; exists {
		since, err := reader.RecordedHintsSince()
		must(o.t, err)
		o.want("position since which the data has hints", since.String()+"\n", string(recorded))
	}

	o.backlog, err = pgwal.NewBacklog(options.DataDir, programs).List(o.state.Keeper.ClusterUID)
	must(o.t, err)

	asides, err := provision.New(options, tracker, programs, nil, nil).Asides(o.t.Context())
	must(o.t, err)
	for _, aside := range asides {
		o.asides = append(o.asides, state.DecodeAsideNote(aside.Note))
	}
}

func (o *opened) readKeys(f Fixture) {
	ctx := o.t.Context()
	client := store.NewClient(memory.New().Client("test", nil), "stolon/cluster", "test")
	defer client.Close()
	for key, value := range f.Keys {
		_, err := client.Raw().Commit(ctx, nil, []kv.Op{{Key: client.Raw().Base() + key, Value: value}})
		must(o.t, err)
	}

	var err error
	o.store, err = client.State(ctx)
	must(o.t, err)
	must(o.t, o.store.Unusable)
	o.timelines, err = client.Timelines(ctx, o.store.Data.Cluster.UID)
	must(o.t, err)

	if o.db = o.store.Data.DBOf(o.state.Keeper.UID); o.db == nil {
		o.t.Fatalf("the cluster data has no DB of the keeper %q", o.state.Keeper.UID)
	}
}

// want fails the test unless got is equal to want, which must have the same type.
func (o opened) want(what string, got, want any) {
	o.t.Helper()
	if got != want {
		o.t.Errorf("%s = %v, want %v", what, got, want)
	}
}

// What each situation means is the same in all formats. Package takeover says how it came about.
func TestFixturesKeepTheirMeaning(t *testing.T) {
	meanings := map[string]func(opened){
		"master":     func(o opened) { o.wantServing(cluster.RoleMaster) },
		"standby":    func(o opened) { o.wantServing(cluster.RoleStandby) },
		"serving":    opened.wantHeartbeats,
		"tablespace": opened.wantOwnTablespace,
		"upgrading":  opened.wantRunningUpgrade,
		"upgraded":   opened.wantOldVersion,
		"promoted":   opened.wantPromoted,
		"recovered":  opened.wantRecoveredInPlace,
		"rewinding":  func(o opened) { o.wantRejoinAfterCrash(state.Rewriting) },
		"copying":    func(o opened) { o.wantRejoinAfterCrash(state.Rejoining) },
		"copied":     opened.wantCopied,
		"restoring":  func(o opened) { o.wantRestore(state.OldDataSetAside) },
		"restored":   func(o opened) { o.wantRestore(state.BackupRestored) },
	}
	forEachFixture(t, func(t *testing.T, situation string, f Fixture) {
		o := open(t, f)
		o.want("the keeper's cluster", o.state.Keeper.ClusterUID, o.store.Data.Cluster.UID)
		o.want("the data's DB", o.state.DB.UID, o.db.UID)
		meanings[situation](o)
	})
}

func (o opened) wantServing(role cluster.Role) {
	o.want("role", o.db.Spec.Role, role)
	o.want("phase of the data", o.state.DataPhase(), state.Provisioned)
	o.want("has crashed", o.state.Crash.Happened(), false)
}

func (o opened) wantHeartbeats() {
	o.wantServing(cluster.RoleMaster)
	o.want("heartbeats", fmt.Sprint(len(o.store.Keepers), len(o.store.Sentinels), len(o.store.Proxies)), "3 1 1")
	o.want("processes of 0.17", len(o.store.Legacy()), 0)
	o.want("service of the master", o.store.Service(o.db).State, cluster.Serving)

	master := o.store.Keepers[o.state.Keeper.UID]
	o.want("standbys that the master reports as in sync", fmt.Sprint(master.PostgresState.SynchronousStandbys),
		fmt.Sprint(o.db.Spec.SynchronousStandbys))
	o.want("listed standbys", len(o.db.Spec.SynchronousStandbys), 1)
	for _, proxy := range o.store.Proxies {
		o.want("generation of the proxy", proxy.Generation, o.store.Data.Proxy.Generation)
	}
}

// A marker is valid only beside the directory whose inode it names, so the test puts that of its own copy there.
func (o opened) wantOwnTablespace() {
	o.wantServing(cluster.RoleMaster)
	location := filepath.Join(o.dir, TablespaceDir)
	files, _ := filepath.Glob(location + "/PG_*") // valid patterns
	markers, _ := filepath.Glob(location + "/pgsql_tmp*")
	o.want("directories and markers", fmt.Sprint(len(files), len(markers)), "1 1")

	var copied unix.Stat_t
	must(o.t, unix.Stat(files[0], &copied))
	marker, err := os.ReadFile(markers[0])
	must(o.t, err)
	marker = regexp.MustCompile(`"files":{.*?}`).ReplaceAll(marker, fmt.Appendf(nil, `"files":{"inode":%d}`, copied.Ino))
	must(o.t, os.WriteFile(markers[0], marker, 0o600))
	must(o.t, os.Symlink(location, filepath.Join(o.dir, "postgres/pg_tblspc/16400")))

	status, err := o.reader.Inspect(o.t.Context())
	must(o.t, err)
	o.want("tablespace that its own keeper finds shared", status.SharedTablespace.Location, "")

	must(o.t, os.Remove(filepath.Join(o.dir, "postgres.owner")))
	status, err = o.reader.Inspect(o.t.Context())
	must(o.t, err)
	o.want("tablespace that another keeper finds shared", status.SharedTablespace.Location, location)
	o.want("its owner is a primary", status.SharedTablespace.OwnerIsPrimary, true)
}

func (o opened) wantRunningUpgrade() {
	u := o.store.Data.Upgrade()
	o.want("the upgrade is running", u.In(cluster.UpgradeRunning), true)
	o.want("upgrade that the keeper has begun", o.state.Upgrading, u.ID)
	o.want("keeper that runs pg_upgrade", u.Master.KeeperUID, o.state.Keeper.UID)
	o.want("new version", u.To, 18)

	must(o.t, o.upgrader.Undo(o.t.Context()))
	o.want("version of the data once that is undone", o.reader.MajorVersion(), 15)
}

func (o opened) wantOldVersion() {
	o.wantServing(cluster.RoleStandby)
	u := o.store.Data.Upgrade()
	o.want("the upgrade is served", u.In(cluster.UpgradeServed), true)
	o.want("fallback", u.Fallback, o.state.Keeper.UID)
	o.want("version of the data", o.data.MajorVersion, 18)

	_, err := o.upgrader.RevertToOld(o.t.Context(), u.SystemID) // the fixture has too little of that data to be usable
	must(o.t, err)
	o.want("version of the data after a rollback", o.reader.MajorVersion(), 15)
}

func (o opened) wantPromoted() {
	o.wantServing(cluster.RoleMaster)
	o.want("ran as a primary", o.state.RanAsPrimary(), true)
	o.want("promoted DB", o.state.Promotion.DB, o.db.UID)
	o.want("created timeline", o.state.Promotion.Created, uint64(2))
	o.want("creators of timeline 2", fmt.Sprint(slices.Collect(maps.Keys(o.timelines.Creators(2)))), "["+o.db.UID+"]")
	o.want("origin of the data", o.state.Origin.ClusterUID, o.store.Data.Cluster.UID)
	o.want("last good shared_buffers", o.state.LastGood.Parameters["shared_buffers"], "16MB")

	records := o.store.Records
	if records.Pause == nil || records.Scheduled == nil || records.SpecExtensions == nil {
		o.t.Fatalf("records = %+v, want a pause, a scheduled switchover and the spec's extensions", records)
	}
	o.want("length of the pause", records.Pause.Until.Sub(records.Pause.Since).Round(time.Minute), time.Hour)
	o.want("master of the scheduled switchover", records.Scheduled.Master, o.db.UID)
	o.want("silenceTimeout", string(records.SpecExtensions.Fields["silenceTimeout"]), `"20s"`)
	o.want("withdrawn proxies", len(records.Withdrawn), 1)

	changedMaster := func(e cluster.HistoryEntry) bool { return e.Change != nil }
	o.want("the history has a change of master", slices.ContainsFunc(o.store.History(), changedMaster), true)
}

func (o opened) wantRecoveredInPlace() {
	o.want("phase of the data", o.state.DataPhase(), state.Provisioned)
	o.want("phase of the crash", o.state.Crash.Phase, state.RecoveredInPlace)
	o.want("locked out DB", o.state.LockedOutDB, o.db.UID)
}

func (o opened) wantRejoinAfterCrash(phase state.DataPhase) {
	o.want("phase of the data", o.state.DataPhase(), phase)
	o.want("phase of the crash", o.state.Crash.Phase, state.Crashed)
	o.want("timeline of the crash", o.state.Crash.Timeline, uint64(1))
	o.want("the WAL ends after its redo point", o.state.Crash.End > o.state.Crash.Redo, true)
	o.want("the old data is there", o.data.Initialized, true)
	o.want("the old data is a complete backup", o.state.IsCompleteBackup(o.data.BackupID), false)
	o.want("the backlog has WAL", len(o.backlog) > 0, true)
}

func (o opened) wantCopied() {
	o.wantServing(cluster.RoleStandby)
	o.want("followed DB", o.state.Followed.DB, o.store.Data.Cluster.Status.Master)
	o.want("the data has the ID of its backup", o.data.BackupID != "", true)
	o.want("the backlog has WAL", len(o.backlog) > 0, true)

	aside := o.onlyAside()
	o.want("system of the old data", aside.SystemID, o.data.SystemID)
	o.want("the end of its WAL is known", aside.Exact, true)
}

func (o opened) wantRestore(phase state.PITRPhase) {
	o.want("phase of the data", o.state.DataPhase(), state.Rewriting)
	o.want("phase of the restore", o.state.RestoredFor(o.db.UID).Phase, phase)
	o.want("the backup is there", o.data.Initialized, phase == state.BackupRestored)
	o.onlyAside()

	if o.store.Init == nil {
		o.t.Fatal("the store has no record of stolonctl init")
	}
	o.want("initialized cluster", o.store.Init.ClusterUID, o.store.Data.Cluster.UID)
}

// onlyAside returns the note of the data that the keeper's DB has replaced.
func (o opened) onlyAside() state.AsideNote {
	if len(o.asides) != 1 {
		o.t.Fatalf("notes of old data = %+v, want one", o.asides)
	}
	note := o.asides[0]
	o.want("successor of the old data", note.DB, o.db.UID)
	o.want("timeline of the old data", note.Timeline, uint64(1))
	o.want("the old data has a position", note.Position > 0, true)
	return note
}
