package store

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/store/kv"
)

// storedRecords has a valid value for each record of cluster.Records, by name.
var storedRecords = map[string]string{
	ExtState:                     `{"election":{"db":"a"},"forked":{"a":"b"},"replayed":{"clusterUID":"c"}}`,
	ExtInit:                      `{"clusterUID":"c"}`,
	ExtSpecExtensions:            `{"clusterUID":"c"}`,
	ExtDuplicates + "k":          `{"running":"a:1","refused":"b:1"}`,
	ExtBlocked + "proxy/p":       `"its port is in use"`,
	ExtWithdrawn + "p":           `{}`,
	ExtSuspicions + "k":          `{"clusterUID":"c","db":"a","count":1}`,
	ExtPause:                     `{"clusterUID":"c","id":"1"}`,
	ExtOperations + "reinit":     `{"id":"1","kind":"reinit","target":{"clusterUID":"c"}}`,
	ExtOperations + "switchover": `{"id":"1","kind":"switchover","target":{"clusterUID":"c"}}`,
	ExtSwitchover:                `{"clusterUID":"c","id":"1"}`,
	ExtScheduled:                 `{"clusterUID":"c"}`,
}

// decodeRecords returns the records of a cluster that has these values below ext/.
func decodeRecords(clusterUID string, values map[string]string) cluster.Records {
	c := NewClient(nil, "p", "c")
	data := fmt.Sprintf(`{"formatVersion":1,"cluster":{"uid":%q}}`, clusterUID)
	pairs := []kv.Pair{{Key: c.keys.ClusterDataKey(), Value: []byte(data)}}
	for _, name := range cluster.SortedKeys(values) {
		pairs = append(pairs, kv.Pair{Key: c.keys.ExtKey(name), Value: []byte(values[name])})
	}
	return c.Raw().Decode(kv.Snapshot{Pairs: pairs}).Records
}

// A field that the codec lacks would silently never be stored.
func TestEveryFieldOfRecordsIsStored(t *testing.T) {
	records := reflect.ValueOf(decodeRecords("c", storedRecords))
	for i := range records.NumField() {
		name := records.Type().Field(i).Name
		if records.Field(i).IsZero() {
			t.Errorf("Records.%s is not decoded; add it to decodeRecord and to storedRecords", name)
		}
	}
}

func TestRecordsOfAnotherClusterAreAbsent(t *testing.T) {
	r := decodeRecords("other", storedRecords)
	if r.Pause != nil || r.Scheduled != nil || r.Replayed.ClusterUID != "" {
		t.Errorf("pause = %v, scheduled = %v, replayed = %v, want none", r.Pause, r.Scheduled, r.Replayed)
	}
}

func TestUndecodableRecordsAreAbsentExceptMarks(t *testing.T) {
	want := cluster.Records{Withdrawn: []string{"p"}}
	for _, value := range []string{"", "{", "null", "[1]"} {
		values := map[string]string{}
		for name := range storedRecords {
			values[name] = value
		}
		if got := decodeRecords("c", values); !got.Equal(want) {
			t.Errorf("records of the value %q = %+v, want %+v", value, got, want)
		}
	}
}

func TestOnlyChangedRecordsAreWritten(t *testing.T) {
	before := decodeRecords("c", storedRecords)
	after := before.Clone()
	if changed := changedRecords(before, after); len(changed) != 0 || !before.Equal(after) {
		t.Errorf("a clone differs in %q", changed)
	}

	after.Pause = nil
	after.Switchover = &cluster.Switchover{ID: "2"}
	after.Forked["b"] = "c"
	delete(after.Forked, "a")

	var got []string
	changed := changedRecords(before, after)
	for _, name := range cluster.SortedKeys(changed) {
		got = append(got, fmt.Sprintf("%s deleted=%t", name, changed[name] == nil))
	}
	want := []string{"requests/pause deleted=true", "state deleted=false", "switchover/state deleted=false"}
	if !slices.Equal(got, want) || before.Equal(after) {
		t.Errorf("changes = %q, want %q", got, want)
	}
}
