package statefile

import (
	"errors"
	"slices"
	"testing"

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
