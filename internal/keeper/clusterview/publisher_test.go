package clusterview

import (
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/wal"
)

func TestStandbyPositionsAreSignificantOnlyForElections(t *testing.T) {
	with := func(replayed wal.LSN) cluster.KeeperInfo {
		state := &cluster.PostgresState{Healthy: true, ReplayPositions: map[string]wal.LSN{"db2": replayed}}
		return cluster.KeeperInfo{PostgresState: state}
	}
	for _, withPositions := range []bool{false, true} {
		if got := differsSignificantly(with(19), with(20), withPositions); got != withPositions {
			t.Errorf("differsSignificantly(withPositions=%t) = %t, want %t", withPositions, got, withPositions)
		}
	}
}
