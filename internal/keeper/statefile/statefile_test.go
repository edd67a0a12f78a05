package statefile

import (
	"errors"
	"maps"
	"slices"
	"testing"

	"stolon/internal/keeper/state"
)

// recordingFiles implements Files in memory. It records each write, and reports an error after writing the file failOn.
type recordingFiles struct {
	files   map[string]string
	written []string
	failOn  string
}

func (m *recordingFiles) Load(name string) ([]byte, error) {
	if text, ok := m.files[name]; ok {
		return []byte(text), nil
	}
	return nil, nil
}

func (m *recordingFiles) Save(name string, data []byte) error {
	m.written, m.files[name] = append(m.written, name), string(data)
	if name == m.failOn {
		return errors.New("no space left on device")
	}
	return nil
}

func mustOpen(t *testing.T, files Files) *Store {
	t.Helper()
	stored, err := Open(files)
	if err != nil {
		t.Fatal(err)
	}
	return stored
}

func TestUpdateWritesOnlyChangedFiles(t *testing.T) {
	files := &recordingFiles{files: map[string]string{"keeperstate": `{"UID":"keeper1","ClusterUID":"c"}`}}
	files.failOn = "dbstate"
	stored := mustOpen(t, files)
	if got := stored.State().Keeper.UID; got != "keeper1" {
		t.Fatalf("keeper UID = %q, want keeper1", got)
	}

	change := func(s *state.State) { s.DB.UID, s.Rejoin.IntactFor = "db1", "db1" }
	if err := stored.Update(change); err == nil || stored.State().DB.UID != "" {
		t.Errorf("failed Update = %v with state %+v, want an error and no change", err, stored.State())
	}

	files.failOn = ""
	for _, tt := range []struct {
		name string
		edit func(*state.State)
		want []string
	}{
		{"the files of the failed update are restored", func(*state.State) {}, []string{state.FileName, "dbstate"}},
		{"dbstate is written last", change, []string{state.FileName, "dbstate"}},
		{"nothing has changed", change, nil},
	} {
		files.written = nil
		if err := stored.Update(tt.edit); err != nil || !slices.Equal(files.written, tt.want) {
			t.Errorf("%s: wrote %v with error %v, want %v", tt.name, files.written, err, tt.want)
		}
	}

	if got := mustOpen(t, files).State(); got.DB.UID != "db1" || got.Rejoin.IntactFor != "db1" {
		t.Errorf("state after reopening = %+v, want db1", got)
	}
}

// After a downgrade, 0.17 finds its files in its format. After the next upgrade, what it has written there counts.
func TestFilesOf017AreAuthoritative(t *testing.T) {
	files := &recordingFiles{files: map[string]string{}}
	err := mustOpen(t, files).Update(func(s *state.State) {
		s.Keeper = state.Keeper{UID: "keeper1", ClusterUID: "c"}
		s.DB = state.DB{UID: "db1", Generation: 2}
		s.MasterSlots = state.MasterSlots{Present: true, DB: "db1"}
	})
	want := map[string]string{
		"keeperstate":  `{"UID":"keeper1","ClusterUID":"c"}`,
		"dbstate":      `{"UID":"db1","Generation":2,"Initializing":false,"InitPGParameters":null}`,
		state.FileName: `{"format":3,"masterSlots":{"present":true,"db":"db1"}}`,
	}
	if err != nil || !maps.Equal(files.files, want) {
		t.Fatalf("wrote %q with error %v, want %q", files.files, err, want)
	}

	files.files["dbstate"] = `{"UID":"db2","Generation":1,"Initializing":false,"InitPGParameters":null}`
	if got := mustOpen(t, files).State(); got.DB.UID != "db2" || got.HasMasterSlots() {
		t.Errorf("state after a resync by 0.17 = %+v, want db2 without a master's slots", got)
	}
}
