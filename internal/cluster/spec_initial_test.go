package cluster

import (
	"maps"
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
		`{"initMode":"new","pgParameters":{"ssl_min_protocol_version":"TLSv1.3"}}`,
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
		if diff := stored.Diff(replaced); len(diff) > 0 {
			t.Errorf("%s: the replacement changes %+v", file, diff)
		}
	}
}

func TestNewDataGetsSCRAMAndTLSUnlessItsSpecDecides(t *testing.T) {
	type parameters = map[string]string
	const scram = "scram-sha-256"
	for _, tt := range []struct {
		mode         InitMode
		given, want  parameters
		besideLegacy bool
	}{
		{mode: InitNew, want: parameters{"ssl": "on", "password_encryption": scram}},
		{mode: InitNew, besideLegacy: true, want: parameters{"password_encryption": scram}},
		{InitNew, parameters{"SSL": "off"}, parameters{"SSL": "off", "password_encryption": scram}, false},
		{
			mode: InitNew, given: parameters{"ssl_cert_file": "c"},
			want: parameters{"ssl": "on", "ssl_cert_file": "c", "password_encryption": scram},
		},
		{InitNew, parameters{"password_encryption": "md5"}, parameters{"ssl": "on", "password_encryption": "md5"}, false},
		{mode: InitExisting},
		{mode: InitPITR},
	} {
		given := &Spec{InitMode: &tt.mode, PGParameters: tt.given}
		if spec, _ := given.WithInitialDefaults(tt.besideLegacy); !maps.Equal(spec.PGParameters, tt.want) {
			t.Errorf("%+v: got %v", tt, spec.PGParameters)
		}
	}
}
