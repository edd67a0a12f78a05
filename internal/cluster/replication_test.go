package cluster

import (
	"testing"

	"stolon/internal/postgresql/wal"
)

func TestHeartbeatCountsOnlyForItsOwnDB(t *testing.T) {
	db := &DB{UID: "db1"}
	current := func(report *PostgresState) KeeperInfo {
		return KeeperInfo{InfoUID: "1", Protocol: CurrentProtocol, PostgresState: report}
	}

	for _, tt := range []struct {
		name               string
		info               KeeperInfo
		hasReport, streams bool
	}{
		{"streaming", current(&PostgresState{UID: "db1", ReceiverUp: true}), true, true},
		{"no WAL receiver", current(&PostgresState{UID: "db1"}), true, false},
		{"previous DB", current(&PostgresState{UID: "db0", ReceiverUp: true}), false, false},
		{"no report", current(nil), false, false},
		{"0.17", KeeperInfo{InfoUID: "1", PostgresState: &PostgresState{UID: "db1"}}, true, true},
		{"no heartbeat", KeeperInfo{}, false, true},
	} {
		if got := tt.info.ReportAbout(db) != nil; got != tt.hasReport {
			t.Errorf("%s: has a report = %t, want %t", tt.name, got, tt.hasReport)
		}
		if got := tt.info.PresumesStreaming(db); got != tt.streams {
			t.Errorf("%s: PresumesStreaming = %t, want %t", tt.name, got, tt.streams)
		}
	}
}

func TestFlushLagCountsFromTheLaterObservation(t *testing.T) {
	master := &PostgresState{XLogPos: 1000, FlushPositions: map[string]wal.LSN{"db1": 900}}
	for own, want := range map[wal.LSN]uint64{500: 100, 950: 50, 1200: 0} {
		if got := master.FlushLagOf("db1", own); got != want {
			t.Errorf("FlushLagOf a standby that reports %d = %d, want %d", own, got, want)
		}
	}
}
