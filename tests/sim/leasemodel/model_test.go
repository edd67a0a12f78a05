package leasemodel

import (
	"flag"
	"testing"
)

var deeper = flag.Int("deeper", 0, "allow this many more writes of the cluster data")

func TestLeaseRulesAreSafe(t *testing.T) {
	tests := map[string]config{
		"three keepers":      {dbs: 0b111, lease: 1, writes: 3},
		"clock drift":        {dbs: 0b011, lease: 1, writes: 3, drift: true},
		"changing length":    {dbs: 0b011, lease: 1, writes: 3, longChecks: true},
		"keepers of 0.17":    {dbs: 0b011, lease: 1, writes: 3, legacyKeepers: true, grantsOnly: true},
		"sentinel of 0.17":   {dbs: 0b111, lease: 1, writes: 3, legacySentinel: true},
		"membership changes": {dbs: 0b001, lease: 1, writes: 4, legacySentinel: true},
		"switchovers":        {dbs: 0b011, lease: 1, writes: 4, switchovers: true, grantsOnly: true},
		"restored store":     {dbs: 0b011, lease: 1, writes: 3, legacySentinel: true, restores: true},
	}
	for name, c := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c.writes += *deeper

			r := c.search()
			if r.violation != nil {
				t.Fatalf("the invariant is violated by:\n%s", r.violation.trace())
			}
			if !r.renewedByGrants || !r.failedOver {
				t.Errorf("renewed by grants = %t, failed over = %t, want both", r.renewedByGrants, r.failedOver)
			}
			t.Logf("%d states", r.states)
		})
	}
}

// findViolation searches with increasing bounds, and returns the first counterexample.
func findViolation(t *testing.T, c config) string {
	t.Helper()
	c.lease = 1
	for c.writes = 1; c.writes <= 5; c.writes++ {
		for _, c.dbs = range []keeperSet{0b001, 0b011, 0b111} {
			if r := c.search(); r.violation != nil {
				return r.violation.trace()
			}
		}
	}
	t.Fatal("no violation within 5 writes")
	return ""
}

func TestInjectedBugsAreFound(t *testing.T) {
	for _, c := range []config{
		{bug: readBeforeWrite},
		{bug: sentinelDoesNotWait},
		{bug: noMargin, drift: true},
		{bug: longLeaseKept, longChecks: true},
		{bug: majoritySuffices, grantsOnly: true},
		{bug: masterNotAsked, grantsOnly: true},
		{bug: leaseFromResponse, grantsOnly: true},
		{bug: staleGrants, grantsOnly: true},
		{bug: leaseOutlivesGeneration, legacySentinel: true},
		{bug: grantForAnyRoute, grantsOnly: true},
		{bug: grantForAnyDBs, grantsOnly: true},
		{bug: grantBeforeRead, grantsOnly: true},
		{bug: primaryGrants, legacySentinel: true},
		{bug: grantIgnored, grantsOnly: true},
		{bug: silenceReleases, grantsOnly: true},
		{bug: fenceReleasesAll, legacySentinel: true},
		{bug: releaseByGeneration, legacySentinel: true, restores: true},
		{bug: ownGrantIgnored, switchovers: true, grantsOnly: true},
		{bug: switchoverWithoutShutdown, switchovers: true, grantsOnly: true},
		{bug: noWaitAfterStart, grantsOnly: true},
		{bug: noWaitAfterJoin, grantsOnly: true},
		{bug: joinWithoutSlot, grantsOnly: true},
		{bug: legacyNotAwaited, legacyKeepers: true, grantsOnly: true},
		{bug: forgedGrant, grantsOnly: true},
	} {
		t.Run(string(c.bug), func(t *testing.T) {
			t.Parallel()
			t.Logf("found:\n%s", findViolation(t, c))
		})
	}
}

// If both the sentinel and the elected keeper are of 0.17, no process waits for the grants that the
// keeper made before it was downgraded. protocol.md L5 lists this limit.
func TestDowngradeUnderSentinelOf017IsUnsafe(t *testing.T) {
	t.Logf("found:\n%s", findViolation(t, config{legacyKeepers: true, legacySentinel: true}))
}
