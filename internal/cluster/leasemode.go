package cluster

// LeaseMode says whether a proxy's checks give a lease of LeaseDuration, or else why they give
// proxyTimeout (protocol.md L1).
type LeaseMode string

// The modes of a lease. A proxy of 0.17 publishes none.
const (
	// LeaseShort means that checks give LeaseDuration.
	LeaseShort LeaseMode = "short"
	// LeaseConfigured means that proxyTimeout or fastFailover asks for proxyTimeout. Grants still renew it.
	LeaseConfigured LeaseMode = "configured"
	// LeaseGrantsOff means that leaseGrants is false.
	LeaseGrantsOff LeaseMode = "grants-off"
	// LeaseNoPeerPort means that the cluster data has no peer port for a keeper, as beside 0.17.
	LeaseNoPeerPort LeaseMode = "no-peer-port"
	// LeaseNotGranted means that the keepers have not all granted a request for a minute, or ever.
	LeaseNotGranted LeaseMode = "not-granted"
)

// LeaseModes returns all modes.
func LeaseModes() []LeaseMode {
	return []LeaseMode{LeaseShort, LeaseConfigured, LeaseGrantsOff, LeaseNoPeerPort, LeaseNotGranted}
}
