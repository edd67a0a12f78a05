package keeper

import (
	"context"
	"time"

	"stolon/internal/keeper/credentials"
	"stolon/internal/keeper/pgconfig"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

const (
	loginInterval = time.Minute
	// loginRetryInterval applies while a login is rejected, or the standby receives no WAL.
	loginRetryInterval = 5 * time.Second
	loginTimeout       = 5 * time.Second
)

// loginClient opens new connections.
type loginClient interface {
	CheckLogin(ctx context.Context) error
	CheckReplicationLogin(ctx context.Context, from postgresql.Source) error
}

// loginErrors holds PostgreSQL's reasons for rejecting new connections of stolon's roles. Each is "" if there is none.
type loginErrors struct {
	superuser   string // at the local instance, to which the keeper is still connected
	replication string // at the instance that the local standby follows
}

// loginProbe periodically logs in with both roles. The keeper and the WAL receiver keep their connections for as long
// as they can, so a changed password or a missing line in pg_hba.conf would otherwise show only when they reconnect,
// which may be during a failover.
type loginProbe struct {
	client      loginClient
	credentials *credentials.Manager
	clock       mono.Clock
	status      statusSource
	result      *latest[loginErrors]
	changed     mono.Signal
}

func (p loginProbe) run(ctx context.Context) {
	ticker := time.NewTicker(loginRetryInterval)
	defer ticker.Stop()

	var probedAt mono.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}

		s, previous := p.status.load(), p.result.get()
		sample := s.sample()
		disconnected := sample != nil && !sample.Primary && !sample.ReceiverUp
		due := probedAt.IsZero() || p.clock.Since(probedAt) >= loginInterval
		if !due && !disconnected && previous == (loginErrors{}) {
			continue
		}

		probedAt = p.clock()
		result := p.probe(ctx, s)
		if ctx.Err() == nil && result != previous {
			p.result.set(result)
			p.changed.Notify()
		}
	}
}

// probe opens new connections, if the instance answers on the existing one.
func (p loginProbe) probe(ctx context.Context, s status) loginErrors {
	if s.sample() == nil {
		return loginErrors{}
	}
	ctx, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()

	result := loginErrors{superuser: postgresql.LoginRejection(p.client.CheckLogin(ctx))}
	db := s.cluster.DB()
	if s.sample().Primary || !followsMember(db) {
		return result
	}
	followed := pgconfig.Followed(s.cluster.Data, db)
	if followed == nil || followed.Status.ListenAddress == "" {
		return result
	}

	source := postgresql.Source{
		Host:            followed.Status.ListenAddress,
		Port:            followed.Status.Port,
		ApplicationName: "login_" + conf.ApplicationName(db.UID),
	}
	for _, login := range p.credentials.ReplicationLogins(source) {
		result.replication = postgresql.LoginRejection(p.client.CheckReplicationLogin(ctx, login))
		if result.replication == "" {
			break
		}
	}
	return result
}
