package detector

import (
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
)

func TestReplayObservation(t *testing.T) {
	type (
		obs    = ReplayObservation
		stored = cluster.Replayed
	)
	report := func(position, lost wal.LSN) *cluster.PostgresState {
		return &cluster.PostgresState{ReplayPos: position, LostWAL: lost}
	}
	estimate := func(position wal.LSN) *cluster.PostgresState {
		return &cluster.PostgresState{ReplayPos: position, LoginsBlocked: true, ReplayEstimated: true}
	}
	intact := obs{Position: 100}
	lost := obs{Position: 90, LostFrom: 100, StoredLosses: 1}
	regained := obs{Position: 100, LostFrom: 100, StoredLosses: 1}
	handled := obs{Position: 100, LostFrom: 100, StoredLosses: 1, ReportedLoss: 100, StoredAsLacking: true}
	lostAgain := obs{Position: 99, LostFrom: 100, StoredLosses: 1, StoredAsLacking: true}

	for _, tt := range []struct {
		name   string
		before obs
		report *cluster.PostgresState
		stored stored
		want   obs
	}{
		{"progress", intact, report(101, 0), stored{}, obs{Position: 101}},
		{"no progress", intact, report(100, 0), stored{}, intact},
		{"no report", intact, nil, stored{}, intact},
		{"still replaying after a start", intact, report(0, 0), stored{}, intact},
		{"behind itself", intact, report(99, 0), stored{Losses: 2}, obs{Position: 99, LostFrom: 100, StoredLosses: 2}},
		{"behind the stored position", obs{}, report(99, 0), stored{Position: 100}, obs{Position: 99, LostFrom: 100}},
		{"an estimate is not remembered", intact, estimate(150), stored{}, intact},
		{"an estimate can show a loss", intact, estimate(99), stored{}, obs{LostFrom: 100}},
		{"reported loss", intact, report(101, 150), stored{}, obs{Position: 101, LostFrom: 150, ReportedLoss: 150}},
		{"reported loss without a position", intact, report(0, 150), stored{}, obs{LostFrom: 150, ReportedLoss: 150}},
		{"smaller reported loss", intact, report(0, 50), stored{}, obs{LostFrom: 50, ReportedLoss: 50}},
		{
			"a reported loss counts once",
			obs{Position: 100, ReportedLoss: 150}, report(101, 150), stored{}, obs{Position: 101, ReportedLoss: 150},
		},
		{"loss was stored", lost, report(95, 0), stored{Position: 90, Losses: 2}, obs{Position: 95, StoredLosses: 1}},
		{
			"only an earlier loss was stored",
			lost, report(95, 0), stored{Position: 90, Losses: 1}, obs{Position: 95, LostFrom: 100, StoredLosses: 1},
		},
		{"the stored position is from before the loss", lost, nil, stored{Position: 100, Losses: 1}, lost},
		{
			"the leader has seen it in sync again",
			handled, nil, stored{Losses: 1}, obs{Position: 100, StoredLosses: 1, StoredAsLacking: true},
		},
		{
			"its keeper still reports a loss then",
			handled, report(100, 100), stored{Losses: 1}, obs{Position: 100, LostFrom: 100, StoredLosses: 1, ReportedLoss: 100},
		},
		{
			"the leader has not seen it in sync",
			regained, nil, stored{LostFrom: 100, Losses: 1},
			obs{Position: 100, LostFrom: 100, StoredLosses: 1, StoredAsLacking: true},
		},
		{"the leader never knew", regained, nil, stored{Losses: 1}, regained},
		{"another loss after that", lostAgain, nil, stored{Losses: 1}, lostAgain},
	} {
		if got := tt.before.update(tt.report, tt.stored); got != tt.want {
			t.Errorf("%s: got %+v, want %+v", tt.name, got, tt.want)
		}
	}
}

// A keeper reports its last loss for as long as it runs.
func TestRepairedLossIsNotDetectedAgain(t *testing.T) {
	report := &cluster.PostgresState{ReplayPos: 200, LostWAL: 150}
	o := ReplayObservation{Position: 200, ReportedLoss: 150, StoredLosses: 1}
	for _, stored := range []cluster.Replayed{{Position: 200, LostFrom: 150, Losses: 1}, {Position: 200, Losses: 1}} {
		if o = o.update(report, stored); o.LostFrom != 0 {
			t.Fatalf("with %+v stored, it counts as a new loss: %+v", stored, o)
		}
	}
}
