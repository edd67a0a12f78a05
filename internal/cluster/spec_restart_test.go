package cluster

import (
	"reflect"
	"slices"
	"testing"
)

func TestRestartSettingsHasTheRowsThatNeedARestart(t *testing.T) {
	var got, want []string
	for field := range reflect.TypeFor[RestartSettings]().Fields() {
		got = append(got, field.Name)
	}
	for i, row := range topLevelRows {
		if row.effect == effectRestart {
			want = append(want, reflect.TypeFor[Settings]().Field(i).Name)
		}
	}

	if !slices.Equal(got, want) {
		t.Errorf("RestartSettings has the fields %q, want those with effectRestart in specTable: %q", got, want)
	}
}

func TestEachRestartSettingReachesTheSpecOfADB(t *testing.T) {
	for field := range reflect.TypeFor[RestartSettings]().Fields() {
		var settings Settings
		var want RestartSettings
		setNonZero(t, reflect.ValueOf(&settings).Elem().FieldByName(field.Name))
		setNonZero(t, reflect.ValueOf(&want).Elem().FieldByName(field.Name))

		if got := settings.RestartSettings(); got != want {
			t.Errorf("%s: Settings.RestartSettings() = %+v, want %+v", field.Name, got, want)
		}

		var spec DBSpec
		spec.SetRestartSettings(want)
		if got := spec.RestartSettings(); got != want {
			t.Errorf("%s: DBSpec.RestartSettings() = %+v after SetRestartSettings(%+v)", field.Name, got, want)
		}
	}
}

func setNonZero(t *testing.T, v reflect.Value) {
	t.Helper()
	switch {
	case v.CanUint():
		v.SetUint(1)
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.String:
		v.SetString("x")
	default:
		t.Fatalf("setNonZero needs a case for %s", v.Type())
	}
}
