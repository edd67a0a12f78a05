package conf

import (
	"reflect"
	"slices"
	"testing"

	"stolon/internal/cluster"
)

func TestRestarts(t *testing.T) {
	ten, yes := uint16(10), true
	for _, tt := range []struct {
		next cluster.Spec
		want []string
	}{
		{cluster.Spec{}, nil},
		{cluster.Spec{PGParameters: map[string]string{"work_mem": "1GB", "Max_Connections": "300", "shared_buffers": "1GB"}},
			[]string{"max_connections", "shared_buffers"}},
		{cluster.Spec{MaxStandbys: &ten}, []string{"max_replication_slots", "max_wal_senders"}},
		{cluster.Spec{UsePgrewind: &yes}, []string{"wal_log_hints"}},
		{cluster.Spec{SynchronousReplication: &yes}, nil},
		{cluster.Spec{PGParameters: map[string]string{"port": "1", "level": "x"}}, nil},
	} {
		if got := Restarts((&cluster.Spec{}).Settings(), tt.next.Settings()); !slices.Equal(got, tt.want) {
			t.Errorf("Restarts(%+v) = %q, want %q", tt.next, got, tt.want)
		}
	}
}

// A field of cluster.RestartSettings that Parameters ignores would be documented as needing a restart, and do nothing.
func TestEachRestartSettingChangesAParameterThatNeedsARestart(t *testing.T) {
	for field := range reflect.TypeFor[cluster.RestartSettings]().Fields() {
		var before, after cluster.Settings
		switch value := reflect.ValueOf(&after).Elem().FieldByName(field.Name); {
		case value.CanUint():
			value.SetUint(1)
		case value.Kind() == reflect.Bool:
			value.SetBool(true)
		default:
			t.Fatalf("%s: this test needs a case for %s", field.Name, field.Type)
		}

		if len(Restarts(before, after)) == 0 {
			t.Errorf("a change of %s needs no restart: want Parameters to derive a parameter of restartOnly", field.Name)
		}
	}
}
