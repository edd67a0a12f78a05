package cluster

import (
	"reflect"
	"testing"
	"time"

	"stolon/internal/event"
)

func TestRecordDerivesTheChangesOfMaster(t *testing.T) {
	at := func(second int) time.Time { return time.Unix(int64(second), 0).UTC() }
	type step struct {
		what        event.Code
		keeper, why string
	}
	var (
		started  = step{event.SwitchoverStarted, "k2", "requested"}
		planned  = step{event.SwitchoverFenced, "k1", ""}
		failed   = step{event.MasterFailed, "k1", "dead"}
		elected  = step{event.MasterElected, "k2", ""}
		routed   = step{event.ProxiesRouted, "k2", ""}
		blocked  = step{event.ProxiesRouted, "k2", "commits wait"}
		confirms = step{event.CommitsAcknowledged, "k2", ""}
	)
	// change returns the record of a change from k1 to k2. Its arguments are the steps that end its phases.
	change := func(why string, steps ...int) MasterChange {
		c := MasterChange{From: "k1", To: "k2", Why: why, By: "s", Planned: why == started.why}
		for i, end := range []*time.Time{&c.Fenced, &c.Elected, &c.Routed, &c.Writable}[:len(steps)] {
			*end = at(steps[i])
		}
		return c
	}

	for name, tt := range map[string]struct {
		steps []step
		want  []MasterChange
	}{
		"failover":   {[]step{failed, elected, routed}, []MasterChange{change("dead", 1, 2, 3, 3)}},
		"switchover": {[]step{started, planned, elected, routed}, []MasterChange{change("requested", 2, 3, 4, 4)}},
		"failed upgrade": {
			[]step{{event.UpgradeFenced, "k1", ""}, failed, elected, routed}, []MasterChange{change("dead", 1, 3, 4, 4)},
		},
		"commits still wait": {[]step{failed, elected, blocked}, []MasterChange{change("dead", 1, 2, 3)}},
		"commits waited":     {[]step{failed, elected, blocked, confirms}, []MasterChange{change("dead", 1, 2, 3, 4)}},
		"same master again":  {[]step{failed, routed}, nil},
		"later entries": {
			[]step{failed, elected, routed, confirms, planned, routed}, []MasterChange{change("dead", 1, 2, 3, 3)},
		},
		"the first fence counts": {
			[]step{planned, {what: event.SwitchoverFencedAgain}, failed, elected}, []MasterChange{change("dead", 1, 4)},
		},
		"the master dies during a switchover": {
			[]step{started, planned, {event.SwitchoverFailed, "", "it died"}, elected},
			[]MasterChange{change("a switchover was in progress, and failed: it died", 2, 4)},
		},
		"failkeeper": {
			[]step{{event.FailkeeperRequested, "k1", ""}, failed, elected}, []MasterChange{change("dead (s)", 2, 3)},
		},
		"failkeeper of a standby": {
			[]step{{event.FailkeeperRequested, "k3", ""}, failed, elected}, []MasterChange{change("dead", 2, 3)},
		},
		"the elected master fails too": {
			[]step{failed, elected, {event.MasterElected, "k3", ""}},
			[]MasterChange{{From: "k2", To: "k3", By: "s", Fenced: at(1), Elected: at(3)}, change("dead", 1, 2)},
		},
		"0.17 has fenced the proxies": {[]step{elected}, []MasterChange{{To: "k2", By: "s", Fenced: at(1), Elected: at(1)}}},
	} {
		var h History
		for i, s := range tt.steps {
			entry := HistoryEntry{Time: at(i + 1), What: s.what, Keeper: s.keeper, Why: s.why, By: "s"}
			h = h.Record(entry, &event.Evidence{CommitsWait: s == blocked})
		}

		got := h.MasterChanges()
		for i := range got {
			got[i].Entries = nil
		}
		if !reflect.DeepEqual(got, tt.want) {
			t.Errorf("%s: got\n%+v, want\n%+v", name, got, tt.want)
		}
	}
}

func TestRecordDoesNotModifyTheHistory(t *testing.T) {
	h := History{}.Record(HistoryEntry{What: event.MasterFailed, Keeper: "k1"}, nil)
	h.Record(HistoryEntry{What: event.MasterElected, Keeper: "k2"}, nil)
	if got := h.MasterChanges(); got != nil {
		t.Errorf("got %+v, want no election", got)
	}
}
