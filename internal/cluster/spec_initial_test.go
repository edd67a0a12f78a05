package cluster

import (
	"strings"
	"testing"
)

func TestNewClusterIsSynchronousUnlessItsSpecDecides(t *testing.T) {
	for _, tt := range []struct {
		fields       string
		besideLegacy bool
		synchronous  bool
		minimum      uint16
		notice       bool
	}{
		{fields: `"maxStandbys":3`, synchronous: true, minimum: 0, notice: true},
		{fields: `"minSynchronousStandbys":1`, synchronous: true, minimum: 1, notice: true},
		{fields: `"synchronousReplication":true`, synchronous: true, minimum: 1},
		{fields: `"synchronousReplication":false`, minimum: 1},
		{fields: `"maxStandbys":3`, besideLegacy: true, minimum: 1, notice: true},
	} {
		given, err := ParseSpec([]byte(`{"initMode":"new",` + tt.fields + `}`))
		if err != nil {
			t.Fatal(err)
		}
		before := string(mustMarshal(given))

		spec, notices := given.WithInitialDefaults(tt.besideLegacy)
		got := spec.Settings()
		notice := strings.Contains(strings.Join(notices, " "), "synchronousReplication")
		if got.SynchronousReplication != tt.synchronous || got.MinSynchronousStandbys != tt.minimum || notice != tt.notice {
			t.Errorf("%+v: got %s and %q", tt, mustMarshal(spec), notices)
		}
		if after := string(mustMarshal(given)); after != before {
			t.Errorf("%+v: the argument has become %s", tt, after)
		}
	}
}

// A job creates a cluster from a file, and later applies the same file.
func TestReplacementKeepsAllInitialDefaults(t *testing.T) {
	for _, file := range []string{
		`{"initMode":"new"}`,
		`{"initMode":"new","minSynchronousStandbys":1,"pgParameters":{"work_mem":"8MB","wal_level":"logical"}}`,
		`{"initMode":"existing","existingConfig":{"keeperUID":"k"}}`,
	} {
		given, err := ParseSpec([]byte(file))
		if err != nil {
			t.Fatal(err)
		}
		stored, _ := given.WithInitialDefaults(false)
		replaced, _, err := stored.Replace([]byte(file))
		if err != nil {
			t.Fatal(err)
		}
		replaced.NewConfig = stored.NewConfig // it has served its purpose
		if diff := stored.Diff(replaced); len(diff) > 0 {
			t.Errorf("%s: the replacement changes %+v", file, diff)
		}
	}
}
