package cluster

import (
	"strings"
	"testing"
)

func TestReplacementKeepsTheProtectionsThatItOmits(t *testing.T) {
	const (
		synchronous = `{"synchronousReplication":true,"minSynchronousStandbys":2,"maxSynchronousStandbys":2}`
		parameters  = `{"pgParameters":{"SSL":"on","ssl_ca_file":"ca","archive_command":"secret","work_mem":"1MB"}}`
	)
	for _, tt := range []struct {
		name, stored, input, want string
		notices                   int
	}{
		{"nothing to keep", `{"maxStandbys":3}`, `{}`, `{}`, 0},
		{"synchronous replication", synchronous, `{}`, synchronous, 1},
		{"a given minimum", synchronous, `{"minSynchronousStandbys":1}`,
			`{"synchronousReplication":true,"minSynchronousStandbys":1,"maxSynchronousStandbys":2}`, 1},
		{"true has its own defaults", synchronous, `{"synchronousReplication":true}`, `{"synchronousReplication":true}`, 0},
		{"false", synchronous, `{"SynchronousReplication":false}`, `{"synchronousReplication":false}`, 0},
		{"rules", `{"pgHBA":["a"]}`, `{}`, `{"pgHBA":["a"]}`, 1},
		{"no rules", `{"pgHBA":[]}`, `{}`, `{"pgHBA":[]}`, 1},
		{"other rules", `{"pgHBA":["a"]}`, `{"pghba":["b"]}`, `{"pgHBA":["b"]}`, 0},
		{"null rules", `{"pgHBA":["a"]}`, `{"pgHBA":null}`, `{}`, 0},
		{"access mode", `{"defaultSUReplAccessMode":"strict"}`, `{}`, `{"defaultSUReplAccessMode":"strict"}`, 1},
		{"parameters", parameters, `{"pgParameters":null}`,
			`{"pgParameters":{"SSL":"on","ssl_ca_file":"ca","archive_command":"secret"}}`, 2},
		{"one group is given", parameters, `{"pgParameters":{"Ssl":"off"}}`,
			`{"pgParameters":{"Ssl":"off","archive_command":"secret"}}`, 1},
		{"companions are given", parameters, `{"pgParameters":{"SSL_ca_file":"new","archive_timeout":"60"}}`,
			`{"pgParameters":{"SSL":"on","SSL_ca_file":"new","archive_command":"secret","archive_timeout":"60"}}`, 2},
		{"null companions", parameters, `{"pgParameters":{"ssl_ca_file":null,"archive_command":null}}`,
			`{"pgParameters":{"SSL":"on"}}`, 1},
		{"null parameters", parameters, `{"pgParameters":{"ssl":null,"archive_mode":null}}`, `{}`, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			stored, _ := ParseSpec([]byte(tt.stored))
			want, _ := ParseSpec([]byte(tt.want))
			got, notices, err := stored.Replace([]byte(tt.input))
			if err != nil || len(got.Diff(want)) > 0 || len(notices) != tt.notices {
				t.Fatalf("got %s, %q, %v; want %s and %d notices", mustMarshal(got), notices, err, tt.want, tt.notices)
			}

			// The commands in the notices remove exactly what was kept.
			for _, notice := range notices {
				if got, err = got.Patch([]byte(strings.Split(notice, "'")[1])); err != nil || strings.Contains(notice, "secret") {
					t.Fatalf("%s: %v", notice, err)
				}
			}
			if given, _, _ := (&Spec{}).Replace([]byte(tt.input)); len(got.Settings().Changes(given.Settings())) > 0 {
				t.Errorf("after the removal the spec is %s, want %s", mustMarshal(got), tt.input)
			}
		})
	}
}
