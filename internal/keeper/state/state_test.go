package state

import (
	"errors"
	"slices"
	"testing"
)

// disk is Files in memory that notes what is written, and fails on one file.
type disk struct {
	files map[string]string
	wrote []string
	fails string
}

func (d *disk) Load(name string) ([]byte, error) {
	if text, ok := d.files[name]; ok {
		return []byte(text), nil
	}
	return nil, nil
}

func (d *disk) Save(name string, data []byte) error {
	d.wrote, d.files[name] = append(d.wrote, name), string(data)
	if name == d.fails {
		return errors.New("no space left, perhaps")
	}
	return nil
}

func TestUpdateReplacesWhatDiffers(t *testing.T) {
	d := &disk{files: map[string]string{"keeperstate": `{"UID":"keeper1","ClusterUID":"c"}`}, fails: "dbstate"}
	saved, err := Open(d)
	if err != nil || saved.State().Keeper.UID != "keeper1" {
		t.Fatalf("Open = %+v, %v", saved, err)
	}
	change := func(s *State) { s.DB.UID, s.Rejoin.DB = "db1", "db1" }
	if err := saved.Update(change); err == nil || saved.State().DB.UID != "" {
		t.Errorf("an update that fails: %v, and the state is %+v", err, saved.State())
	}
	d.fails = ""
	for _, tt := range []struct {
		name string
		edit func(*State)
		want []string
	}{
		{"what may have been replaced is put back", func(*State) {}, []string{"rejoinstate", "dbstate"}},
		{"dbstate comes last", change, []string{"rejoinstate", "dbstate"}},
		{"what is the same stays", change, nil},
	} {
		d.wrote = nil
		if err := saved.Update(tt.edit); err != nil || !slices.Equal(d.wrote, tt.want) {
			t.Errorf("%s: %v replaced, %v; want %v", tt.name, d.wrote, err, tt.want)
		}
	}
	if again, err := Open(d); err != nil || again.State().DB.UID != "db1" || again.State().Rejoin.DB != "db1" {
		t.Errorf("Open = %+v, %v", again, err)
	}
}
