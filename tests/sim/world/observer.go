package world

import (
	"time"

	"stolon/tests/lib/pgtest"
)

// An Observer is notified of everything that happens, at the instant that it happens. Its
// methods are called concurrently and must not block.
type Observer interface {
	pgtest.Watcher

	// ProcessStarted is called before a keeper, sentinel or proxy does anything.
	ProcessStarted(p *Process)
	// InstanceOperated is called before a keeper changes its instance.
	InstanceOperated(p *Process, op Operation)
	// FileSaved is called when a keeper writes a state file. before is nil for a new file.
	FileSaved(p *Process, name string, before, after []byte)
	// ProxyForwarded is called when a proxy sends bytes to the instance on a host.
	ProxyForwarded(p *Process, to *Host)

	// StoreChanged is called for each transaction.
	StoreChanged(Change)
	// SentinelWrote is called when the store accepts a sentinel's update of the cluster data.
	SentinelWrote(p *Process)
	// MasterSuspected is called when a keeper has written a suspicion.
	MasterSuspected(by *Process)

	// ClientAcked is called when a client receives the acknowledgement of a commit.
	ClientAcked(client string, row int64)
	// ClientRead is called when a client has read the newest WAL record of a node.
	ClientRead(client, node string, serial int64)
	// DirectClientAnswered is called when a primary has answered a client that bypasses the proxies. row is the
	// acknowledged one, or 0 for a read.
	DirectClientAnswered(client string, by *Host, sent time.Time, row int64)
	// ClientDisconnected is called when a client loses a connection that last worked at lastAnswer.
	ClientDisconnected(client string, lastAnswer time.Time, err error)

	// Failed reports that the simulation itself could not do something.
	Failed(err error)
}
