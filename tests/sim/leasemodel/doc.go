// Package leasemodel checks the lease rules L1 to L5 of protocol.md by exhaustive search. It shares no
// code with the programs.
//
// The invariant: while the proxy may forward to a DB, no other DB has been promoted by a later
// election, unless a switchover has shut the first one down (S6).
//
// There are three keepers and one proxy. One proxy suffices, because keepers and sentinels account
// for each separately, so further ones only make them wait longer. The sentinel may fence, route,
// elect, add and remove at any time, which covers every failure detector and every change of
// leader. A process that takes no step is paused or partitioned. Time, message loss and restarts
// are unbounded; the number of writes of the cluster data is bounded. A check is a write followed
// by a read, which is weaker than the transaction of P1.
//
// Not modelled: WAL, two keepers with one DB, proxies of 0.17, and liveness.
//
// Start with state.go. steps.go has the rules, explore.go the search.
package leasemodel
