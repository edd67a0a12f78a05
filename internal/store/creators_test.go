package store

import (
	"maps"
	"testing"

	"stolon/internal/cluster"
)

func TestUndecodableCreatorsAreUnknown(t *testing.T) {
	for value, want := range map[string]cluster.TimelineCreators{
		`{"db1":"db0","db2":""}`: {"db1": "db0", "db2": ""},
		`["db1","db2"]`:          {"unknown": ""},
		`null`:                   {"unknown": ""},
		`"db1"`:                  {"unknown": ""},
		`{"db1":1}`:              {"unknown": ""},
	} {
		if got := decodeCreators([]byte(value)); !maps.Equal(got, want) {
			t.Errorf("decodeCreators(%s) = %v, want %v", value, got, want)
		}
	}
}
