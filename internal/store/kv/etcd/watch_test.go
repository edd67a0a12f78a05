package etcd

import (
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// Some versions of etcd deliver events from before the revision that was asked for.
func TestOldEventsAreDropped(t *testing.T) {
	event := func(revision int64) *mvccpb.Event {
		return &mvccpb.Event{Kv: &mvccpb.KeyValue{Key: []byte("k"), ModRevision: revision}}
	}
	got := eventsAfter([]*mvccpb.Event{event(5), event(7), event(8), event(9)}, 7)
	if len(got) != 2 || got[0].Kv.ModRevision != 8 || got[1].Kv.ModRevision != 9 {
		t.Errorf("after revision 7: %v", got)
	}
	if got := eventsAfter([]*mvccpb.Event{event(7)}, 7); len(got) != 0 {
		t.Errorf("after revision 7: %v", got)
	}
}
