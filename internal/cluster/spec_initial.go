package cluster

import (
	"maps"
	"strings"
)

// initialDefaults are the protections that a new cluster gets unless its spec says otherwise. They are written into the
// spec when the cluster is created, unlike the defaults of specTable, so the meaning of a stored spec never changes.
//
// Each function changes the spec and returns a sentence for the user, or returns "" if it doesn't apply. It may assign
// fields and set PGParameters, which is not nil, but must not write through other pointers. What it sets needs a row in
// protections, or the next update with the same file would undo it.
var initialDefaults = []func(s *Spec, besideLegacy bool) (notice string){
	defaultToSynchronous,
	defaultToSlotSync,
	defaultToSCRAM,
	defaultToTLS,
}

// WithInitialDefaults returns the spec with which a new cluster is stored, and a sentence about each default that it
// has added. besideLegacy says whether a process of 0.17 is registered. s must be valid, and is not modified.
func (s *Spec) WithInitialDefaults(besideLegacy bool) (_ *Spec, notices []string) {
	next := *s
	next.PGParameters = map[string]string{}
	maps.Copy(next.PGParameters, s.PGParameters)

	for _, apply := range initialDefaults {
		if notice := apply(&next, besideLegacy); notice != "" {
			notices = append(notices, notice)
		}
	}

	if len(next.PGParameters) == 0 {
		next.PGParameters = s.PGParameters
	}
	return &next, notices
}

// LeavesMinimumOpen reports whether a cluster that is created from the spec has ClusterStatus.AutomaticMinimum.
func (s *Spec) LeavesMinimumOpen(besideLegacy bool) bool {
	return s.SynchronousReplication == nil && s.MinSynchronousStandbys == nil && !besideLegacy
}

// StandbysForMinimum is how many possible synchronous standbys a cluster needs, so that an automatic minimum of 1
// doesn't make its writes depend on a single one.
const StandbysForMinimum = 2

// LowersAutomaticMinimum reports whether the leading sentinel is about to set an automatic minimum to 0, because the
// cluster has too few keepers, dead or alive. The cluster must have a master.
func (c *ClusterData) LowersAutomaticMinimum() bool {
	keepers := 0
	for uid, k := range c.Keepers {
		if uid != c.Master().Spec.KeeperUID && k.MayBeSynchronous() {
			keepers++
		}
	}
	settings := c.Cluster.Spec.Settings()
	isRaised := c.Cluster.Status.AutomaticMinimum && settings.Synchronous() && settings.MinSynchronousStandbys > 0
	return isRaised && keepers < StandbysForMinimum
}

// NamesMinimum reports whether a valid spec or patch mentions minSynchronousStandbys, even as null.
func NamesMinimum(input []byte) bool {
	mentioned, _ := mentionedIn(input) // invalid input mentions nothing
	return mentioned.hasField("minSynchronousStandbys")
}

// defaultToSynchronous uses a minimum of 0, because that suits any number of keepers. 0.17.0 rejects that minimum
// whenever it reads the cluster data.
func defaultToSynchronous(s *Spec, besideLegacy bool) string {
	switch {
	case s.SynchronousReplication != nil:
		return ""
	case besideLegacy:
		return "Replication is asynchronous, because a process of stolon 0.17 is registered, so a failover may lose " +
			"acknowledged commits. After the upgrade, set synchronousReplication and minSynchronousStandbys."
	case s.MinSynchronousStandbys != nil:
		s.SynchronousReplication = new(true)
		return "The spec gets synchronousReplication true, so that a failover loses no acknowledged commit. " +
			"For asynchronous replication, set it to false."
	default:
		s.SynchronousReplication = new(true)
		s.MinSynchronousStandbys = new(uint16(0))
		return "The spec gets synchronousReplication true and minSynchronousStandbys 0: commits wait for a standby " +
			"whenever there is one. Once two standbys stream, the minimum becomes 1, unless you set it. " +
			"For asynchronous replication, set synchronousReplication to false."
	}
}

// defaultToSlotSync doesn't depend on wal_level or on the version, because both may change later.
func defaultToSlotSync(s *Spec, _ bool) string {
	if s.SyncLogicalSlots != nil {
		return ""
	}
	s.SyncLogicalSlots = new(true)
	if s.SyncLogicalSlotsOnDemand == nil {
		s.SyncLogicalSlotsOnDemand = new(true)
	}
	return "The spec gets syncLogicalSlots true: from PostgreSQL 17 on, logical slots survive a change of master."
}

// defaultToSCRAM matters for PostgreSQL 13. The default rules have the method md5, which uses SCRAM for such passwords.
func defaultToSCRAM(s *Spec, _ bool) string {
	if *s.InitMode != InitNew || s.hasParameter("password_encryption") {
		return ""
	}
	s.PGParameters["password_encryption"] = "scram-sha-256"
	return "The spec gets pgParameters.password_encryption scram-sha-256."
}

// defaultToTLS relies on the keeper's self-signed certificate. A keeper of 0.17 makes none, so its PostgreSQL would not
// start.
func defaultToTLS(s *Spec, besideLegacy bool) string {
	if *s.InitMode != InitNew || besideLegacy || s.hasParameter("ssl") {
		return ""
	}
	s.PGParameters["ssl"] = "on"
	return "The spec gets pgParameters.ssl on: clients may use TLS, with a self-signed certificate."
}

func (s *Spec) hasParameter(wanted string) bool {
	for name := range s.PGParameters {
		if strings.EqualFold(name, wanted) {
			return true
		}
	}
	return false
}

// ImportsData reports whether the spec creates a cluster by a restore or an adoption. s may be nil.
func (s *Spec) ImportsData() bool { return s != nil && s.InitMode != nil && *s.InitMode != InitNew }
