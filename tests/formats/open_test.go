package formats

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/atomicfile"
	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/keeper/statefile"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/datadir"
	"stolon/internal/postgresql/pgwal"
	"stolon/internal/postgresql/proc"
	"stolon/internal/postgresql/provision"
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
	t *testing.T

	state   state.State
	data    postgresql.DataDirStatus
	asides  []state.AsideNote
	backlog []string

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
	must(o.t, f.WriteFiles(dir))
	stored, err := statefile.Open(atomicfile.Dir(dir))
	must(o.t, err)
	o.state = stored.State()

	options := proc.Options{DataDir: filepath.Join(dir, "postgres")}
	tracker, programs := proc.NewTracker(options.DataDir), proc.NewRunner("")
	reader := datadir.NewReader(options, tracker, programs)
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
		"master":    func(o opened) { o.wantServing(cluster.RoleMaster) },
		"standby":   func(o opened) { o.wantServing(cluster.RoleStandby) },
		"promoted":  opened.wantPromoted,
		"recovered": opened.wantRecoveredInPlace,
		"rewinding": func(o opened) { o.wantRejoinAfterCrash(state.Rewriting) },
		"copying":   func(o opened) { o.wantRejoinAfterCrash(state.Rejoining) },
		"copied":    opened.wantCopied,
		"restoring": func(o opened) { o.wantRestore(state.OldDataSetAside) },
		"restored":  func(o opened) { o.wantRestore(state.BackupRestored) },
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
