package plan

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// mustDecideAgain fails if a stored recording leads to another outcome. Every script asks it
// of each of its decisions.
func mustDecideAgain(t testing.TB, r *Recording) {
	t.Helper()
	b, err := json.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	var stored Recording
	if err := json.Unmarshal(b, &stored); err != nil {
		t.Fatal(err)
	}
	for _, d := range cluster.Diff(stored.Outcome, stored.Again()) {
		t.Errorf("%v decided again: %s was %v, is %v", stored.Outcome.Did, d.Path, d.Removed, d.Added)
	}
}

func TestARecordingHasAllOfTheMemory(t *testing.T) {
	for _, v := range []interface{ fields() map[string]any }{
		&Memory{}, &keeperSight{}, &dbSight{}, &replaySight{}, &proxySight{}, &routeSight{}, &handoverSight{}, &deathProbe{},
	} {
		fields, s := v.fields(), reflect.ValueOf(v).Elem()
		for i := range s.NumField() {
			name := s.Type().Field(i).Name
			if p := fields[name]; p == nil || reflect.ValueOf(p).Pointer() != s.Field(i).Addr().Pointer() {
				t.Errorf("%T: fields lacks %s", v, name)
			}
		}
	}
}

func TestADecisionIsRepeatedAsFarAsItIsRecorded(t *testing.T) {
	w := newWorld(t)
	w.play("keeper k1 k2 k3\ntick 1s")
	w.now += time.Second
	w.report()
	in := w.in()
	in.Pick = func(n int) int { return n - 1 }
	_, r := NextRecorded(in, Observe(w.mem, in.View, w.now, true))
	began := func(o Outcome) string {
		i := slices.IndexFunc(o.Did, func(did string) bool { return strings.HasPrefix(did, event.ClusterInitializing.StoredName()) })
		if i < 0 {
			return ""
		}
		return o.Did[i]
	}
	if len(r.UIDs) != 1 || began(r.Outcome) != event.ClusterInitializing.StoredName()+" "+r.UIDs[0]+" k3" || began(r.Again()) != began(r.Outcome) {
		t.Errorf("with the new uids %q the sentinel did %q, and again %q; want the last keeper both times", r.UIDs, r.Outcome.Did, r.Again().Did)
	}
	// Another version may need a uid or a choice that the recorded decision did not.
	r.UIDs, r.Picks = nil, nil
	if got := began(r.Again()); got != event.ClusterInitializing.StoredName()+" new0 k1" {
		t.Errorf("without uids and choices it does %q, want the first keeper", got)
	}
}

func TestARecordingOfAnotherVersionIsRead(t *testing.T) {
	for text, readable := range map[string]bool{`{"looked":true,"addedLater":1}`: true, `{"looked":"yes"}`: false, `[]`: false} {
		var mem Memory
		if err := json.Unmarshal([]byte(text), &mem); (err == nil) != readable || mem.looked != readable {
			t.Errorf("%s is read as looked = %t, %v; want it readable: %t", text, mem.looked, err, readable)
		}
	}
}
