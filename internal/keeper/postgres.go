package keeper

import (
	"context"

	"stolon/internal/keeper/monitor"
	"stolon/internal/postgresql"
)

// The three interfaces in this file only combine those of the keeper's components, each of which is declared next to
// its consumer. The methods are documented at their implementations below internal/postgresql; pgtest has simulated
// ones. Every call returns when its context ends.

// Postmaster controls the server process. See postmaster.Postmaster.
type Postmaster interface {
	monitor.Postmaster
	provisionPostmaster
	processController
	configLoader

	Version(ctx context.Context) (major, minor int, err error)
}

// Client runs SQL on the server and on its peers. See client.Client.
type Client interface {
	catchUpClient
	monitor.Client
	provisionClient
	configClient
	loginClient
	maintenanceClient
	slotClient

	SetPassword(current, previous string)
}

// DataDirectory reads and changes the server's files. See datadir.Dir.
type DataDirectory interface {
	provisionDataDirectory
	stoppedDataDirectory

	SampleRecovery(ctx context.Context, previous *postgresql.Sample) (*postgresql.Sample, error)
}
