package status

import (
	"stolon/internal/cluster"
	"stolon/internal/event"
)

// DirectClients says whether the guarantees cover clients that bypass the proxies.
type DirectClients string

// The values of DirectClients. It is "" unless the cluster spec has directClients.
const (
	DirectClientsProtected   DirectClients = "protected"
	DirectClientsUnprotected DirectClients = "unprotected"
)

// directClients returns Status.DirectClients. That depends on the master's commit guard and on the keepers that could
// be elected. The guard of a standby matters only after its promotion.
func (b *builder) directClients() DirectClients {
	if !b.settings.DirectClients || !b.isInitialized() {
		return ""
	}
	master := b.Keepers[b.status.Master]
	isEnforced := hasReadLease(master) && valueOrZero(master.PostgresState).ReadLease
	if !b.settings.Synchronous() || !isEnforced || len(b.keepersIgnoringReadLease()) > 0 {
		return DirectClientsUnprotected
	}
	return DirectClientsProtected
}

func hasReadLease(info cluster.KeeperInfo) bool {
	return info.Checkup.HasCommitGuard() && info.Checkup.ReadLease
}

// keepersIgnoringReadLease returns the keepers that could be elected, and would not wait for the master's read lease.
func (b *builder) keepersIgnoringReadLease() (uids []string) {
	for _, k := range b.status.Keepers {
		if info, exists := b.Keepers[k.UID]; exists && !info.AwaitsReadLease && k.Priority > 0 {
			uids = append(uids, k.UID)
		}
	}
	return uids
}

// describeDirectClients returns a sentence with a leading space about Status.DirectClients, or "".
func (b *builder) describeDirectClients() string {
	switch {
	case b.status.DirectClients == "":
		return ""
	case b.status.DirectClients == DirectClientsProtected:
		return " directClients is in force."
	case b.status.StandbyCluster:
		return " directClients is not in force in a standby cluster."
	}
	return " directClients is not in force."
}

// unprotectedDirectClients reports why directClients is not in force, or would not be after a change of master. An
// instance without any commit guard has a problem of its own.
func unprotectedDirectClients(b *builder) (problems []event.Problem) {
	if !b.settings.DirectClients {
		return nil
	}
	add := func(why string, remedy ...event.Action) {
		problems = append(problems, event.DirectClientsUnprotected.Problem(why).With(remedy...))
	}

	if !b.settings.SynchronousReplication {
		add("replication is asynchronous", patchSpec("make it synchronous", `{"synchronousReplication": true}`))
	}
	if uids := b.keepersIgnoringReadLease(); len(uids) > 0 {
		add("these keepers run a version without that setting: "+commaList(uids), event.Action{Do: "update them"})
	}
	for _, k := range b.status.Keepers {
		info := b.Keepers[k.UID]
		if k.IsServing() && info.AwaitsReadLease && info.Checkup.HasCommitGuard() && !hasReadLease(info) {
			add("PostgreSQL on keeper "+k.UID+" runs with an earlier commit guard, which matters while it is the master",
				b.restart(k)...)
		}
	}
	return problems
}
