package logins

import (
	"context"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// UpstreamErrors says why a standby can't log in at its upstream. Each field is "" if there is no such reason.
type UpstreamErrors struct {
	Member   string // another DB of the cluster rejects the replication role
	External string // any error of a standby cluster's master that has lost its primary
}

// UpstreamTester periodically logs in as the WAL receiver does, for two reasons. The WAL receiver reports its errors
// only in PostgreSQL's log. And it keeps its connection for as long as it can, so a changed password or a missing line
// in pg_hba.conf would otherwise show only when it reconnects, which may be during a failover.
type UpstreamTester struct {
	opts   Options
	latest snapshot.Latest[UpstreamErrors]
}

// NewUpstreamTester returns an UpstreamTester that is not running yet.
func NewUpstreamTester(o Options) *UpstreamTester { return &UpstreamTester{opts: o} }

// Latest returns the result of the last test. It may be called concurrently with Run.
func (p *UpstreamTester) Latest() UpstreamErrors { return p.latest.Get() }

// Run tests the login of a standby until ctx ends.
func (p *UpstreamTester) Run(ctx context.Context) {
	ticker := time.NewTicker(loginRetryInterval)
	defer ticker.Stop()

	var probedAt mono.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}

		s, previous := p.opts.Snapshots.Load(), p.latest.Get()
		sample := s.Sample()
		disconnected := sample != nil && !sample.Primary && !sample.ReceiverUp
		due := probedAt.IsZero() || p.opts.Transitions.Clock.Since(probedAt) >= LoginInterval
		if !due && !disconnected && previous == (UpstreamErrors{}) {
			continue
		}

		probedAt = p.opts.Transitions.Clock()
		result := p.probe(ctx, s)
		if ctx.Err() == nil && result != previous {
			p.latest.Set(result)
			p.opts.Changed.Notify()
		}
	}
}

func (p *UpstreamTester) probe(ctx context.Context, s snapshot.Snapshot) UpstreamErrors {
	sample, db := s.Sample(), s.Cluster.DB()
	if sample == nil || sample.Primary || db == nil {
		return UpstreamErrors{}
	}
	ctx, cancel := s.Cluster.WithRequestTimeout(ctx)
	defer cancel()

	if snapshot.FollowsMember(db) {
		return UpstreamErrors{Member: p.probeMember(ctx, db, conf.Followed(s.Cluster.Data, db))}
	}
	if !conf.FollowsExternal(db) || sample.FileParameters["primary_conninfo"] == "" || sample.ReceiverUp {
		return UpstreamErrors{}
	}
	err := p.opts.Client.CheckUpstreamLogin(ctx, db.Spec.FollowConfig.StandbySettings.Conninfo())
	if err == nil {
		return UpstreamErrors{}
	}
	return UpstreamErrors{External: describeLoginError(err)}
}

// probeMember returns why the followed DB, which may be nil, rejects every password of the replication role.
func (p *UpstreamTester) probeMember(ctx context.Context, db, followed *cluster.DB) (rejection string) {
	if followed == nil || followed.Status.ListenAddress == "" {
		return ""
	}

	for _, withPassword := range p.opts.ReplicationLogins(conf.LoginSource(db, followed)) {
		login := postgresql.LoginOf(p.opts.Client.CheckReplicationLogin(ctx, withPassword))
		if login.Failure != cluster.LoginRejected {
			return ""
		}
		rejection = login.Error
	}
	return rejection
}
