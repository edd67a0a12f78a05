// Package provision creates a data directory, or replaces its content. Data that is replaced is set aside, not
// deleted.
//
// Start with Provisioner. Each method of provisioning has a file:
//
//   - initdb.go creates an empty database cluster.
//   - restore.go restores a backup with the user's command, for a point-in-time recovery or a standby cluster.
//   - basebackup.go, rewind.go and frombackup.go resync a standby: with pg_basebackup, with pg_rewind, or from a
//     backup. space.go estimates the disk space for that.
//   - aside.go sets old data aside, and removes it later. logs.go keeps the end of its log.
package provision

import (
	"context"

	"go.uber.org/zap"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/datadir"
	"stolon/internal/postgresql/internal/external"
	"stolon/internal/postgresql/internal/layout"
	"stolon/internal/postgresql/proc"
)

// Client is the part of client.Client that a Provisioner uses.
type Client interface {
	CheckPeerLogin(ctx context.Context, peer postgresql.Source) error
	CheckReplicationLogin(ctx context.Context, peer postgresql.Source) error
	CheckpointPeer(ctx context.Context, peer postgresql.Source) error
	PeerTablespaces(ctx context.Context, peer postgresql.Source) (locations []string, err error)
	PeerSizes(ctx context.Context, peer postgresql.Source) (map[string]uint64, error)
}

// Provisioner creates and replaces the data directory of an instance. The methods that write must be called by one
// goroutine at a time.
type Provisioner struct {
	dir      *datadir.Dir
	layout   layout.Layout
	external external.Dirs
	tracker  *proc.Tracker
	programs *proc.Runner
	client   Client
	log      *zap.Logger
}

// New returns the Provisioner of a data directory. It does no I/O.
func New(o proc.Options, tracker *proc.Tracker, programs *proc.Runner, dir *datadir.Dir, client Client) *Provisioner {
	return &Provisioner{
		dir:      dir,
		layout:   layout.Layout{DataDir: o.DataDir},
		external: external.New(o, programs),
		tracker:  tracker,
		programs: programs,
		client:   client,
		log:      o.WithDefaults().Log,
	}
}
