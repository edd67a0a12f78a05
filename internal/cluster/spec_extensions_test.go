package cluster_test

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
)

func TestSpecExtensionsAreRestoredWhereTheyAreMissing(t *testing.T) {
	const own = `"fastFailover":false,"syncLogicalSlots":true`
	const logical = `"pgParameters":{"wal_level":"logical"}`
	was := cluster.New("c", parse(t, `{"initMode":"new",`+logical+`,`+own+`}`), time.Time{}).Cluster
	kept := was.SpecExtensions()
	if b, _ := json.Marshal(kept); string(b) != `{"clusterUID":"c","fields":{`+own+`}}` {
		t.Fatalf("SpecExtensions = %s", b)
	}
	tests := []struct {
		name, uid, spec string
		want            []string
	}{
		{"0.17 has written it", "c", `{"initMode":"new",` + logical + `}`, []string{"fastFailover", "syncLogicalSlots"}},
		{"one is there", "c", `{"initMode":"new",` + logical + `,"fastFailover":true}`, []string{"syncLogicalSlots"}},
		{"another cluster", "d", `{"initMode":"new",` + logical + `}`, nil},
		{"nothing is missing", "c", `{"initMode":"new",` + logical + `,` + own + `}`, nil},
	}
	for _, tt := range tests {
		c := cluster.New(tt.uid, parse(t, tt.spec), time.Time{}).Cluster
		if got := c.RestoreExtensions(&kept); !slices.Equal(got, tt.want) {
			t.Errorf("%s: restored %q, want %q", tt.name, got, tt.want)
		}
		if err := c.Spec.Validate(); err != nil {
			t.Errorf("%s: %v", tt.name, err)
		}
		if tt.name == "one is there" && !*c.Spec.FastFailover {
			t.Error("what the cluster data says was replaced")
		}
	}
	if got := was.RestoreExtensions(nil); got != nil {
		t.Errorf("nothing was kept, restored %q", got)
	}
}

// A field of a later version is ignored and preserved.
func TestUnknownFieldIsNotRestored(t *testing.T) {
	c := cluster.New("c", parse(t, `{"initMode":"new"}`), time.Time{}).Cluster
	kept := &cluster.SpecExtensions{ClusterUID: "c",
		Fields: map[string]json.RawMessage{"ofTomorrow": json.RawMessage("true")}}
	if got := c.RestoreExtensions(kept); len(got) != 0 {
		t.Errorf("restored %q", got)
	}
}
