package pgtest

import (
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
)

// awaitReadLease is require_lease of the commit guard. It returns false if the session has ended.
func (b *backend) awaitReadLease(srv *server) bool {
	w, began := b.instance.world, time.Now()
	w.mu.Lock()
	parameters := srv.config.Parameters
	isExempt := b.isSuperuser || !srv.primary || parameters[conf.ReadLease] != "on" || parameters[syncNames] == ""
	if isExempt || began.Before(srv.readLeaseEnd) {
		w.mu.Unlock()
		return true
	}
	if srv.hasExited() || srv.stopping {
		w.mu.Unlock()
		return false
	}
	srv.data.appendInternal(w.nextSerial())
	lsn := srv.data.end()
	srv.broadcast()
	w.mu.Unlock()

	if !b.waitForSyncRep(srv, lsn) {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if end := began.Add(cluster.ReadLease); end.After(srv.readLeaseEnd) {
		srv.readLeaseEnd = end
	}
	return true
}
