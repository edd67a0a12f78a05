package cluster

import (
	"reflect"
	"slices"
	"testing"
)

func TestSpecDiff(t *testing.T) {
	for _, tt := range []struct {
		before, after string
		want          []Difference
	}{
		{`{}`, `{}`, nil},
		{
			`{"failInterval":"20s"}`, `{"failInterval":"5s","maxStandbys":3}`,
			[]Difference{{"failInterval", []string{`"20s"`}, []string{`"5s"`}}, {"maxStandbys", nil, []string{"3"}}},
		},
		{
			`{"pgParameters":{"a":"1","b":"<"}}`, `{"pgParameters":{"a":"2"}}`,
			[]Difference{{"pgParameters.a", []string{`"1"`}, []string{`"2"`}}, {"pgParameters.b", []string{`"<"`}, nil}},
		},
		{`{}`, `{"pgParameters":{"a":"1"}}`, []Difference{{"pgParameters.a", nil, []string{`"1"`}}}},
		{`{"pgHBA":["x","y"]}`, `{"pgHBA":["x","z","y"]}`, []Difference{{"pgHBA", []string{}, []string{`"z"`}}}},
		{
			`{"pgHBA":["x","y"]}`, `{"pgHBA":["y","x"]}`,
			[]Difference{{"pgHBA", []string{`"x"`, `"y"`}, []string{`"y"`, `"x"`}}},
		},
		{`{}`, `{"pgHBA":[]}`, []Difference{{"pgHBA", nil, []string{"[]"}}}}, // not the same: nobody gets in
	} {
		before, err := ParseSpec([]byte(tt.before))
		if err != nil {
			t.Fatal(err)
		}
		after, err := ParseSpec([]byte(tt.after))
		if err != nil {
			t.Fatal(err)
		}
		if got := before.Diff(after); !reflect.DeepEqual(got, tt.want) {
			t.Errorf("%s to %s: %q, want %q", tt.before, tt.after, got, tt.want)
		}
	}
}

func TestChangesOmitsSecrets(t *testing.T) {
	spec := func(text string) Settings {
		s, err := ParseSpec([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		return s.Settings()
	}
	before := spec(
		`{"failInterval":"20s","pgParameters":{"work_mem":"1MB","archive_command":"put --key ` +
			`old"},"pgHBA":["local all all md5"]}`,
	)
	after := spec(
		`{"failInterval":"5s","synchronousReplication":true,"pgParameters":{"archive_command":"put --key new","port":"5"}}`,
	)
	want := []string{
		"failInterval 20s -> 5s",
		"synchronousReplication false -> true",
		"pgParameters.archive_command",
		"pgParameters.port",
		"pgParameters.work_mem",
		"pgHBA",
	}
	if got := before.Changes(after); !slices.Equal(got, want) {
		t.Errorf("got  %q, want %q", got, want)
	}
	if got := before.Changes(before); len(got) > 0 {
		t.Errorf("nothing has changed, got %q", got)
	}
}
