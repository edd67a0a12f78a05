package report

import (
	"context"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

const (
	// LoginInterval is how often a streaming standby tests its login at the followed DB.
	LoginInterval = time.Minute
	// loginRetryInterval applies while a login fails, or the standby receives no WAL.
	loginRetryInterval = 5 * time.Second
)

// upstreamErrors says why a standby can't log in at its upstream. Each field is "" if there is no such reason.
type upstreamErrors struct {
	member   string // another DB of the cluster rejects the replication role
	external string // any error of a standby cluster's master that has lost its primary
}

// upstreamProbe periodically logs in as the WAL receiver does, for two reasons. The WAL receiver reports its errors
// only in PostgreSQL's log. And it keeps its connection for as long as it can, so a changed password or a missing line
// in pg_hba.conf would otherwise show only when it reconnects, which may be during a failover.
type upstreamProbe struct {
	client    Client
	logins    func(postgresql.Source) []postgresql.Source
	clock     mono.Clock
	snapshots snapshot.Source
	result    *snapshot.Latest[upstreamErrors]
	changed   mono.Signal
}

func (p upstreamProbe) run(ctx context.Context) {
	ticker := time.NewTicker(loginRetryInterval)
	defer ticker.Stop()

	var probedAt mono.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}

		s, previous := p.snapshots.Load(), p.result.Get()
		sample := s.Sample()
		disconnected := sample != nil && !sample.Primary && !sample.ReceiverUp
		due := probedAt.IsZero() || p.clock.Since(probedAt) >= LoginInterval
		if !due && !disconnected && previous == (upstreamErrors{}) {
			continue
		}

		probedAt = p.clock()
		result := p.probe(ctx, s)
		if ctx.Err() == nil && result != previous {
			p.result.Set(result)
			p.changed.Notify()
		}
	}
}

func (p upstreamProbe) probe(ctx context.Context, s snapshot.Snapshot) upstreamErrors {
	sample, db := s.Sample(), s.Cluster.DB()
	if sample == nil || sample.Primary || db == nil {
		return upstreamErrors{}
	}
	ctx, cancel := s.Cluster.WithRequestTimeout(ctx)
	defer cancel()

	if snapshot.FollowsMember(db) {
		return upstreamErrors{member: p.probeMember(ctx, db, conf.Followed(s.Cluster.Data, db))}
	}
	if !conf.FollowsExternal(db) || sample.FileParameters["primary_conninfo"] == "" || sample.ReceiverUp {
		return upstreamErrors{}
	}
	err := p.client.CheckUpstreamLogin(ctx, db.Spec.FollowConfig.StandbySettings.Conninfo())
	if err == nil {
		return upstreamErrors{}
	}
	return upstreamErrors{external: describeLoginError(err)}
}

// probeMember returns why the followed DB, which may be nil, rejects every password of the replication role.
func (p upstreamProbe) probeMember(ctx context.Context, db, followed *cluster.DB) (rejection string) {
	if followed == nil || followed.Status.ListenAddress == "" {
		return ""
	}

	for _, withPassword := range p.logins(LoginSource(db, followed)) {
		login := postgresql.LoginOf(p.client.CheckReplicationLogin(ctx, withPassword))
		if login.Failure != cluster.LoginRejected {
			return ""
		}
		rejection = login.Error
	}
	return rejection
}

// LoginSource returns where db tests its logins at the followed DB.
func LoginSource(db, followed *cluster.DB) postgresql.Source {
	return postgresql.Source{
		Host:            followed.Status.ListenAddress,
		Port:            followed.Status.Port,
		ApplicationName: conf.LoginApplicationName(db.UID),
	}
}

// withReceiveError returns a copy of the stages in which the receive stage, if any, has that Error.
func withReceiveError(stages cluster.Stages, text string) cluster.Stages {
	stages = slices.Clone(stages)
	for i := range stages {
		if stages[i].Kind == cluster.StageReceive {
			stages[i].Error = text
		}
	}
	return stages
}
