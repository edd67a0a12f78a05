package status

import (
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
)

func TestLeaseSaysWhyAStoreOutageInterruptsClients(t *testing.T) {
	tests := []struct {
		mode     cluster.LeaseMode
		withheld []string
		want     string
		granted  bool
	}{
		{cluster.LeaseShort, nil, "The keepers renew it", true},
		{cluster.LeaseConfigured, nil, "fastFailover", true},
		{cluster.LeaseShort, []string{"k2"}, "no grant from k2", false},
		{cluster.LeaseNotGranted, []string{"k1", "k2"}, "no grant from k1, k2", false},
		{cluster.LeaseNotGranted, nil, "not been asked", false},
		{cluster.LeaseNoPeerPort, []string{"k2"}, "no peer port is known for k2", false},
		{cluster.LeaseGrantsOff, nil, "leaseGrants is off", false},
	}
	for _, tt := range tests {
		got := leaseOf(cluster.ProxyInfo{Lease: 3 * time.Second, LeaseMode: tt.mode, Withheld: tt.withheld})
		if !strings.Contains(got.Text, tt.want) || got.isGranted() != tt.granted {
			t.Errorf("%s without %v: %q, granted: %t; want %q, %t",
				tt.mode, tt.withheld, got.Text, got.isGranted(), tt.want, tt.granted)
		}
	}
	if got := leaseOf(cluster.ProxyInfo{}); got != nil {
		t.Errorf("a proxy of 0.17 has the lease %+v", got)
	}
}
