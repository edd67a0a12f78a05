package detector

import (
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/postgresql/wal"
)

// See protocol.md S22.
func TestFinalPosition(t *testing.T) {
	const (
		now    = mono.Time(time.Hour)
		recent = mono.Time(time.Hour - 15*time.Second) // proxyTimeout before now
		old    = mono.Time(time.Minute)
	)
	read := func(age, downFor time.Duration) *cluster.MasterPosition {
		return &cluster.MasterPosition{DB: "m", Position: 7, Age: age, DownFor: downFor}
	}
	inherited := &cluster.MasterPosition{DB: "m", Position: 7, Inherited: true}

	for _, tt := range []struct {
		name    string
		service ServiceObservation
		read    *cluster.MasterPosition
		want    wal.LSN
		known   bool
	}{
		{"recent report", ServiceObservation{ReportedAt: recent, ServedAt: now, GapEnd: now}, read(0, 0), 0, true},
		{"served too long", ServiceObservation{ReportedAt: recent - 1, ServedAt: now}, nil, 0, false},
		{"nothing served since", ServiceObservation{ReportedAt: old, ServedAt: old}, nil, 0, true},
		{"read long after the report", ServiceObservation{ReportedAt: old}, read(0, 0), 7, true},
		{"new sentinel", ServiceObservation{GapEnd: now}, nil, 0, false},
		{"new sentinel, just after boot", ServiceObservation{GapEnd: 1}, nil, 0, false},
		{"read of another master", ServiceObservation{GapEnd: now}, &cluster.MasterPosition{DB: "other"}, 0, false},
		{"lost early in an outage", ServiceObservation{GapEnd: now}, read(time.Minute, 0), 7, false},
		{"down since it was read", ServiceObservation{GapEnd: now}, read(time.Minute, time.Minute), 7, true},
		{"seems down, but has served", ServiceObservation{ServedAt: now}, read(time.Minute, time.Minute), 7, false},
		{"power failure", ServiceObservation{GapEnd: now}, inherited, 7, true},
		{"served while the keeper was down", ServiceObservation{ReportedAt: old, ServedAt: now}, inherited, 7, false},
	} {
		tt.service.DB = "m"
		d := Detector{State: State{Service: tt.service}, Settings: new(cluster.Spec).Settings()}

		got, known := d.FinalPosition(KeeperObservation{Info: cluster.KeeperInfo{MasterPosition: tt.read}, HeartbeatAt: now})
		if got != tt.want || known != tt.known {
			t.Errorf("%s: got %s, known %t; want %s, known %t", tt.name, got, known, tt.want, tt.known)
		}
	}
}
