package reconcile

import (
	"testing"
	"time"

	"stolon/internal/postgresql/conf"
)

func electWithDirectClients(in *Input) {
	in.Data.Cluster.Spec.DirectClients = new(true)
	setApplied(in, conf.Standby, false)
	elect(in)
}

// detachUntil has every phase complete that precedes AwaitReadLease.
func detachUntil(in *Input, leaseEnd time.Duration) {
	electWithDirectClients(in)
	setApplied(in, conf.Parked, false)
	Detached(in.DB(), in.Now.Add(leaseEnd))(&in.State)
	PromotionAdvanced(in.DB(), ReplayArchive)(&in.State)
	ReplayTargetFound(in.DB(), ReplayTarget{})(&in.State)
}

// See protocol.md L10.
func TestPromotionAwaitsTheReadLease(t *testing.T) {
	inPhase := func(phase PromotionPhase) matcher { return is(func(s Promote) bool { return s.Phase == phase }) }
	checkNext(t, []nextCase{
		{"the standby first loses its upstream", standby(electWithDirectClients), is(func(s Reload) bool {
			return s.Config.Recovery.PrimaryConninfo == ""
		})},
		{"then its WAL receiver must end", standby(func(in *Input) {
			electWithDirectClients(in)
			setApplied(in, conf.Parked, false)
		}), inPhase(Detach)},
		{"the promotion waits", standby(func(in *Input) { detachUntil(in, time.Millisecond) }), inPhase(AwaitReadLease)},
		{"until the lease ends", standby(func(in *Input) { detachUntil(in, 0) }), inPhase(CreateTimeline)},
		{"a later election waits again", standby(func(in *Input) {
			detachUntil(in, 0)
			in.DB().Generation++
		}), inPhase(Detach)},
	})
}

// See protocol.md K51.
func TestOnlyAnIsolatedMasterStops(t *testing.T) {
	timeout := masterInput().Data.Cluster.Spec.Settings().ProxyTimeout.Duration
	tests := []struct {
		name                  string
		noStore, unconfirmed  time.Duration
		isPaused, servesProxy bool
		wantStop              bool
	}{
		{name: "both", noStore: timeout, unconfirmed: timeout, wantStop: true},
		{name: "only the store", noStore: time.Hour},
		{name: "only the standbys", unconfirmed: time.Hour},
		{name: "the standbys later", noStore: time.Hour, unconfirmed: timeout - 1},
		{name: "the store later", noStore: timeout - 1, unconfirmed: time.Hour},
		{name: "a pause", noStore: timeout, unconfirmed: timeout, isPaused: true},
		{name: "a proxy", noStore: timeout, unconfirmed: timeout, servesProxy: true},
	}
	for _, tt := range tests {
		in := masterInput()
		in.Now = in.Now.Add(2 * time.Hour)
		in.UpToDateAt = in.Now.Add(-tt.noStore)
		if tt.unconfirmed > 0 {
			in.Observed.UnconfirmedSince = in.Now.Add(-tt.unconfirmed)
		}
		if tt.isPaused {
			in.PauseID = "pause"
		}
		if step := StopIfIsolated(in, tt.servesProxy); (step != nil) != tt.wantStop {
			t.Errorf("%s: got %v", tt.name, step)
		}
	}
}
