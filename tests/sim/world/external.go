package world

import (
	"fmt"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// ExternalHost is the node of the primary that a standby cluster follows.
const ExternalHost = "10.0.9.9"

// rowsPerArchivedFile makes the external primary archive more slowly than restore_command restores. Otherwise a
// promotion would never end.
const rowsPerArchivedFile = 10

// An ExternalSource is how a standby cluster gets the WAL of the external primary.
type ExternalSource int

// The sources of a standby cluster.
const (
	StreamingOnly ExternalSource = iota
	ArchiveOnly
	StreamingAndArchive
)

func (s ExternalSource) standbyConfig() *cluster.StandbyConfig {
	config := &cluster.StandbyConfig{}
	if s != ArchiveOnly {
		conninfo := fmt.Sprintf("host=%s port=%s", ExternalHost, PostgresPort)
		config.StandbySettings = &cluster.StandbySettings{PrimaryConninfo: conninfo}
	}
	if s != StreamingOnly {
		config.ArchiveRecoverySettings = &cluster.ArchiveRecoverySettings{RestoreCommand: "cp /archive/%f %p"}
	}
	return config
}

// startExternalPrimary creates the external primary, and a client that writes to it.
func (w *World) startExternalPrimary() error {
	w.external = w.Postgres.Instance(ExternalHost, PostgresPort)
	if err := w.external.DataDir().InitDB(w.ctx, postgresql.InitDBOptions{}); err != nil {
		return err
	}
	if err := w.RestartExternalPrimary(); err != nil {
		return err
	}

	w.Go(func() {
		r := w.RNG("external client")
		for row := int64(1); w.ctx.Err() == nil; row++ {
			w.Sleep(r.Duration(50*time.Millisecond, 300*time.Millisecond))
			_ = w.external.Insert(row) // it may be down
			if row%rowsPerArchivedFile == 0 {
				w.external.SwitchWAL()
			}
		}
	})
	return nil
}

// KillExternalPrimary kills the primary that a standby cluster follows.
func (w *World) KillExternalPrimary() { w.external.Kill(true) }

// RestartExternalPrimary starts that primary after it was killed.
func (w *World) RestartExternalPrimary() error {
	config := conf.Config{
		Parameters: map[string]string{"archive_mode": "on", conf.ArchiveCommand: "cp %p /archive/%f"},
		HBA:        []string{"host all all 0.0.0.0/0 md5"},
	}
	return w.external.Postmaster().Start(w.ctx, config, false)
}

// ArchiveExternalWAL makes that primary archive this many files at once, if it is running.
func (w *World) ArchiveExternalWAL(files int) {
	w.Trace.Printf("fault: the external primary archives %d files", files)
	for range files {
		w.external.SwitchWAL()
	}
}

// GiveAddressAway starts a primary of another cluster at the IP address of a host, which gets a new one.
// vacate is called just before, when that primary is ready.
func (w *World) GiveAddressAway(h *Host, vacate func()) (giveBack func(), err error) {
	n := w.Network
	n.mu.Lock()
	n.moveCount++
	node, address := fmt.Sprintf("10.0.8.%d", n.moveCount), n.addressOf(h.Node)
	n.mu.Unlock()

	other := w.Postgres.Instance(node, PostgresPort)
	if err := other.DataDir().InitDB(w.ctx, postgresql.InitDBOptions{}); err != nil {
		return nil, err
	}
	if err := other.Postmaster().Start(w.ctx, conf.Config{HBA: []string{"host all all all md5"}}, false); err != nil {
		return nil, err
	}

	assign := func(hostAddress, otherAddress string) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.addresses[h.Node] = hostAddress
		n.addresses[node] = otherAddress
	}
	w.Sleep(2 * time.Second) // until it accepts connections
	vacate()
	w.Trace.Printf("fault: %s takes the address of %s", node, h.Node)
	assign(node, address)
	return func() {
		other.Kill(true)
		assign(address, node)
	}, nil
}

// Writable returns a channel that is closed once the cluster is not, or no longer, a standby cluster.
func (w *World) Writable() <-chan struct{} { return w.writable }
