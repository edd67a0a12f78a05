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

// The keepers and the sentinel have lost power, and a proxy has not (protocol.md S22).
func TestFinalPositionFromSurvivingProxy(t *testing.T) {
	const now = mono.Time(time.Hour)
	inherited := &cluster.MasterPosition{DB: "m", Position: 7, Inherited: true}
	keeper := KeeperObservation{Info: cluster.KeeperInfo{MasterPosition: inherited}, HeartbeatAt: now}
	service := ServiceObservation{DB: "m", GapEnd: now, ServedAt: now.Add(-time.Minute)}

	for _, tt := range []struct {
		name    string
		granted cluster.MasterPosition
		want    wal.LSN
		known   bool
	}{
		{"from the end of the service", cluster.MasterPosition{DB: "m", Position: 9, Age: 75 * time.Second}, 9, true},
		{"before the keeper's", cluster.MasterPosition{DB: "m", Position: 5, Age: time.Minute}, 7, true},
		{"served long after it", cluster.MasterPosition{DB: "m", Position: 9, Age: 76 * time.Second}, 9, false},
		{"of another master", cluster.MasterPosition{DB: "other", Position: 9}, 7, false},
		{"none", cluster.MasterPosition{}, 7, false},
	} {
		proxy := ProxyObservation{Info: cluster.ProxyInfo{MasterPosition: tt.granted}, HeartbeatAt: now, HeartbeatSeen: true}
		state := State{Service: service, Proxies: map[string]ProxyObservation{"p": proxy}}
		d := Detector{State: state, Settings: new(cluster.Spec).Settings()}

		got, known := d.FinalPosition(keeper)
		if got != tt.want || known != tt.known {
			t.Errorf("%s: got %s, known %t; want %s, known %t", tt.name, got, known, tt.want, tt.known)
		}
	}
}

// The clients have used another proxy, which has failed with the master, long after the standby.
func TestFinalPositionFromProxyWithoutClients(t *testing.T) {
	const now = mono.Time(time.Hour)
	inherited := &cluster.MasterPosition{DB: "m", Position: 7, Inherited: true}
	keeper := KeeperObservation{Info: cluster.KeeperInfo{MasterPosition: inherited}, HeartbeatAt: now}
	granted := cluster.MasterPosition{DB: "m", Position: 9, Age: time.Minute}
	proxy := ProxyObservation{Info: cluster.ProxyInfo{MasterPosition: granted}, HeartbeatAt: now, HeartbeatSeen: true}
	state := State{Service: ServiceObservation{DB: "m", GapEnd: now}, Proxies: map[string]ProxyObservation{"p": proxy}}
	d := Detector{State: state, Settings: new(cluster.Spec).Settings()}

	if got, known := d.FinalPosition(keeper); got != granted.Position || !known {
		t.Errorf("got %s, known %t; want %s, known", got, known, granted.Position)
	}
}
