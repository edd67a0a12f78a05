// Package logins tests the logins of the replication role that a keeper's WAL receiver would make, now or after a
// change of master. Start with UpstreamTester and StandbyTester.
package logins

import (
	"cmp"
	"context"
	"strings"
	"time"

	"stolon/internal/keeper/snapshot"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
)

const (
	// LoginInterval is how often a streaming standby tests its login at the followed DB.
	LoginInterval = time.Minute
	// loginRetryInterval applies while a login fails, or the standby receives no WAL.
	loginRetryInterval = 5 * time.Second
)

// Client is the part of client.Client that this package uses. It is called concurrently.
type Client interface {
	CheckReplicationLogin(ctx context.Context, from postgresql.Source) error
	CheckUpstreamLogin(ctx context.Context, conninfo string) error
}

// Options configures an UpstreamTester and a StandbyTester.
type Options struct {
	Transitions *log.Transitions
	Snapshots   snapshot.Source
	Client      Client
	// ReplicationLogins returns a source once for each password that the replication role may have.
	ReplicationLogins func(postgresql.Source) []postgresql.Source
	// Changed is notified when there is a new result.
	Changed mono.Signal
}

func describeLoginError(err error) string {
	return cmp.Or(postgresql.LoginOf(err).Error, strings.ReplaceAll(err.Error(), "\n", ": "))
}
