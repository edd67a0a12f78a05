package conf

import (
	"testing"
	"time"

	"stolon/internal/cluster"
)

// protocol.md K37.
func TestCrashedPrimaryKeepsItsHintsAfterItsRecovery(t *testing.T) {
	data := cluster.New("c1", &cluster.Spec{}, time.Time{})
	db := &cluster.DB{UID: "db1", Spec: &cluster.DBSpec{Role: cluster.RoleMaster}}
	for _, crashed := range []bool{false, true} {
		config := Renderer{Data: data, DB: db, CrashedAsPrimary: crashed}.Render(Parked, InternalOnly)
		if _, isSet := RequestedHints(config.Parameters); isSet || config.KeepsHints != crashed {
			t.Errorf("crashed: %t; the parameter is in the file: %t, KeepsHints: %t", crashed, isSet, config.KeepsHints)
		}
	}
}

func TestOnlyRequestedHintsNeedARestart(t *testing.T) {
	for _, tt := range []struct {
		spec     cluster.Spec
		inEffect string
		want     bool
	}{
		{cluster.Spec{}, "off", false},
		{cluster.Spec{}, "on", false},
		{cluster.Spec{UsePgrewind: new(true)}, "on", false},
		{cluster.Spec{UsePgrewind: new(true)}, "off", true},
		{cluster.Spec{PGParameters: map[string]string{"wal_log_hints": "true"}}, "off", true},
		{cluster.Spec{PGParameters: map[string]string{"WAL_Log_Hints": "No"}}, "on", true},
		{cluster.Spec{PGParameters: map[string]string{"WAL_Log_Hints": "No"}, UsePgrewind: new(true)}, "on", false},
	} {
		if got := HintsNeedRestart(tt.spec.Settings(), tt.inEffect); got != tt.want {
			t.Errorf("%+v with %s in effect: got %t, want %t", tt.spec, tt.inEffect, got, tt.want)
		}
	}
}
