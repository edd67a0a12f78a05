package statefile

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"stolon/internal/keeper/state"
)

func TestOpenMigratesEarlierFormats(t *testing.T) {
	crashed := state.State{Crash: state.Crash{Phase: state.Crashed, Timeline: 2, End: 1<<63 + 1, Redo: 40}}
	inPlace := state.State{Crash: state.Crash{Phase: state.RecoveredInPlace}}
	restored := func(phase state.PITRPhase) state.State {
		return state.State{Restored: state.Restored{DB: "db1", Phase: phase}}
	}

	for _, tt := range []struct {
		name, text string
		want       state.State
	}{
		{"1: crashed", `{"crash":{"happened":true,"timeline":2,"end":9223372036854775809,"redo":40}}`, crashed},
		{"2: crashed", `{"crash":{"phase":"crashed","timeline":2,"end":9223372036854775809,"redo":40}}`, crashed},
		{"1: recovered in place", `{"crash":{"happened":true,"inPlace":true}}`, inPlace},
		{"2: recovered in place", `{"crash":{"phase":"recoveredInPlace"}}`, inPlace},
		{"1: restore begun", `{"restored":{"db":"db1","aside":false,"data":false}}`, restored(state.KeepsOldData)},
		{"1: old data set aside", `{"restored":{"db":"db1","aside":true,"data":false}}`, restored(state.OldDataSetAside)},
		{"1: backup restored", `{"restored":{"db":"db1","aside":true,"data":true}}`, restored(state.BackupRestored)},
		{"2: backup restored", `{"restored":{"db":"db1","phase":"backupRestored"}}`, restored(state.BackupRestored)},
		{"no records", `{}`, state.State{}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			files := &recordingFiles{files: map[string]string{state.FileName: tt.text}}
			stored := mustOpen(t, files)
			if got := stored.State(); !reflect.DeepEqual(got, tt.want) {
				t.Errorf("state = %+v, want %+v", got, tt.want)
			}

			tt.want.DataDirID = "changed"
			if err := stored.Update(func(s *state.State) { s.DataDirID = "changed" }); err != nil {
				t.Fatal(err)
			}
			if got := mustOpen(t, files).State(); !reflect.DeepEqual(got, tt.want) {
				t.Errorf("state in the present format = %+v, want %+v", got, tt.want)
			}
		})
	}
}

func TestOpenRefusesNewerFormat(t *testing.T) {
	// The error is about the format even if a field has another type there.
	files := &recordingFiles{files: map[string]string{state.FileName: `{"crash":"any","format":99}`}}

	_, err := Open(files)
	if !errors.Is(err, ErrNewerFormat) || !strings.Contains(err.Error(), "format 99") {
		t.Errorf("Open = %v, want ErrNewerFormat with the file's format", err)
	}
	if len(files.written) > 0 {
		t.Errorf("wrote %v, want nothing", files.written)
	}
}

func TestOpenRefusesMalformedState(t *testing.T) {
	for _, text := range []string{``, `[]`, `{"format":"3"}`, `{"format":-1}`, `{"crash":true}`, `{"crash":{`} {
		if _, err := Open(&recordingFiles{files: map[string]string{state.FileName: text}}); err == nil {
			t.Errorf("Open accepted %q", text)
		}
	}
}
