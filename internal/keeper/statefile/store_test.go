package statefile

import (
	"errors"
	"maps"
	"slices"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/keeper/pgconfig"
	"stolon/internal/keeper/state"
)

// memFiles implements Files in memory. It records each write, and reports an error after writing the file failOn.
type memFiles struct {
	files   map[string]string
	written []string
	failOn  string
}

func (m *memFiles) Load(name string) ([]byte, error) {
	if text, ok := m.files[name]; ok {
		return []byte(text), nil
	}
	return nil, nil
}

func (m *memFiles) Save(name string, data []byte) error {
	m.written, m.files[name] = append(m.written, name), string(data)
	if name == m.failOn {
		return errors.New("no space left on device")
	}
	return nil
}

func mustOpen(t *testing.T, files Files) *Store {
	t.Helper()
	store, err := Open(files)
	if err != nil {
		t.Fatal(err)
	}
	return store
}

func TestUpdateWritesOnlyChangedFiles(t *testing.T) {
	files := &memFiles{files: map[string]string{"keeperstate": `{"UID":"keeper1","ClusterUID":"c"}`}, failOn: "dbstate"}
	store := mustOpen(t, files)
	if got := store.State().Keeper.UID; got != "keeper1" {
		t.Fatalf("keeper UID = %q, want keeper1", got)
	}

	change := func(s *state.State) { s.DB.UID, s.Rejoin.DB = "db1", "db1" }
	if err := store.Update(change); err == nil || store.State().DB.UID != "" {
		t.Errorf("failed Update = %v with state %+v, want an error and no change", err, store.State())
	}

	files.failOn = ""
	for _, tt := range []struct {
		name string
		edit func(*state.State)
		want []string
	}{
		{"the files of the failed update are restored", func(*state.State) {}, []string{"rejoinstate", "dbstate"}},
		{"dbstate is written last", change, []string{"rejoinstate", "dbstate"}},
		{"nothing has changed", change, nil},
	} {
		files.written = nil
		if err := store.Update(tt.edit); err != nil || !slices.Equal(files.written, tt.want) {
			t.Errorf("%s: wrote %v with error %v, want %v", tt.name, files.written, err, tt.want)
		}
	}

	if got := mustOpen(t, files).State(); got.DB.UID != "db1" || got.Rejoin.DB != "db1" {
		t.Errorf("state after reopening = %+v, want db1", got)
	}
}

func TestOpenReadsFilesOfEarlierBuilds(t *testing.T) {
	files := &memFiles{files: map[string]string{
		"keeperstate":    `{"UID":"keeper1","ClusterUID":"c"}`,
		"promotionstate": `{"db":"db1","timeline":1,"position":5,"created":2,"doubtful":true}`,
		"rejoinstate":    `{"db":"db2","copy":"id","copyOf":"db3","dry":true,"wentBack":true,"asked":true}`,
		"acceptedstate":  `{"work_mem":"8MB"}`,
		"hbastate":       `{"known":true,"lines":["host a"]}`,
		"untriedstate": `{"inForce":{"shared_buffers":"1GB"},` +
			`"reverted":{"shared_buffers":{"Asked":"9TB","Before":"1GB"}}}`,
	}}
	store := mustOpen(t, files)
	got := store.State()

	wantRejoin := state.Rejoin{
		DB: "db2", BackupID: "id", BackupSource: "db3", WALStarved: true, DiskRolledBack: true, Forced: true,
	}
	if got.Rejoin != wantRejoin || !got.Promotion.StaleSenders {
		t.Errorf("Rejoin = %+v, Promotion = %+v, want %+v and stale senders", got.Rejoin, got.Promotion, wantRejoin)
	}

	rollouts := got.Rollouts.ForCluster("c")
	if good := rollouts.Parameters.LastGood(); !maps.Equal(good, map[string]string{"work_mem": "8MB"}) {
		t.Errorf("good parameters = %v, want work_mem 8MB", good)
	}
	if status := rollouts.HBA.Status([]string{"host a"}); status != pgconfig.Good {
		t.Errorf("status of pgHBA = %d, want Good", status)
	}
	db := &cluster.DB{Spec: &cluster.DBSpec{PGParameters: map[string]string{"shared_buffers": "9TB"}}}
	if reverted := rollouts.Reverted(db); reverted["shared_buffers"] != "1GB" {
		t.Errorf("reverted parameters = %v, want shared_buffers 1GB", reverted)
	}

	// Once the new file exists, the old ones are ignored.
	rollouts.HBA = rollouts.HBA.Accept(nil)
	if err := store.Update(func(s *state.State) { s.Rollouts = rollouts }); err != nil {
		t.Fatal(err)
	}
	if reopened := mustOpen(t, files).State().Rollouts; !reopened.Equal(rollouts) {
		t.Errorf("rollouts after reopening = %+v, want %+v", reopened, rollouts)
	}
}
