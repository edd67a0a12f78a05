package conf

import (
	"slices"
	"testing"
)

func TestEqualAndDiff(t *testing.T) {
	primary := Config{}
	isolated := Config{Recovery: &Recovery{Standby: true}}
	streaming := Config{Recovery: &Recovery{Standby: true, PrimaryConninfo: "host=a"}}
	tests := []struct {
		a, b Config
		want []string
	}{
		{primary, primary, nil},
		{isolated, isolated, nil},
		{primary, isolated, []string{"recovery settings"}},
		{streaming, primary, []string{"recovery settings"}},
		{isolated, streaming, []string{"primary_conninfo", "restore_command"}},
		{primary, Config{HBA: []string{"host a"}}, []string{"pg_hba"}},
		{primary, Config{Parameters: params{"work_mem": "1MB"}}, []string{"work_mem"}},
	}
	for _, tt := range tests {
		if got := Diff(tt.a, tt.b); !slices.Equal(got, tt.want) {
			t.Errorf("Diff(%+v, %+v) = %q, want %q", tt.a, tt.b, got, tt.want)
		}
		if got, want := Equal(tt.a, tt.b), tt.want == nil; got != want {
			t.Errorf("Equal(%+v, %+v) = %t, want %t", tt.a, tt.b, got, want)
		}
	}
}

func TestContainsUserHBA(t *testing.T) {
	tests := []struct {
		hba, lines []string
		want       bool
	}{
		{[]string{"a", "b", "c", "last"}, []string{"b", "c"}, true},
		{[]string{"b", "c", "last"}, []string{"b", "c"}, true},
		{[]string{"b", "c", "a", "last"}, []string{"b", "c"}, false},
		{[]string{"c", "last"}, []string{"b", "c"}, false},
		{[]string{"last"}, nil, true},
	}
	for _, tt := range tests {
		if got := ContainsUserHBA(Config{HBA: tt.hba}, tt.lines); got != tt.want {
			t.Errorf("ContainsUserHBA(%q, %q) = %t, want %t", tt.hba, tt.lines, got, tt.want)
		}
	}
}
