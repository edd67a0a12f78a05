package cluster

import (
	"maps"
	"testing"
)

// PostgreSQL ignores the case of parameter names, so lookups in the settings must too.
func TestParameterNamesAreLowerCased(t *testing.T) {
	for _, tt := range []struct{ spec, want map[string]string }{
		{nil, nil},
		{map[string]string{"work_mem": "1MB"}, map[string]string{"work_mem": "1MB"}},
		{map[string]string{"Work_Mem": "1MB", "port": "5"}, map[string]string{"work_mem": "1MB", "port": "5"}},
		{map[string]string{"Work_Mem": "1MB", "work_mem": "2MB"}, map[string]string{"work_mem": "2MB"}},
	} {
		if got := (&Spec{PGParameters: tt.spec}).Settings().PGParameters; !maps.Equal(got, tt.want) {
			t.Errorf("%v became %v, want %v", tt.spec, got, tt.want)
		}
	}
	if set := (&Spec{
		InitMode: new(InitPITR), PGParameters: map[string]string{"Archive_Mode": "on"},
	}).Settings(); set.ArchiveOff() != "" {
		t.Errorf("an archive that is asked for in capitals is said to be off: %s", set.ArchiveOff())
	}
}
