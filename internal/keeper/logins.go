package keeper

import (
	"context"
	"errors"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// The keeper and PostgreSQL's WAL receiver keep their connections as long as they can. So a changed
// password or a missing line in pg_hba.conf shows only when they connect again, which may be during
// a failover. Therefore the keeper opens new connections now and then.
const (
	loginEvery = time.Minute
	loginAgain = 5 * time.Second // while one is refused, or the standby receives no WAL
	loginLimit = 5 * time.Second
)

// refusedLogins has why PostgreSQL refuses new connections of stolon's roles; "" if it doesn't.
type refusedLogins struct {
	superuser   string // to the instance here, with which the keeper still has a connection
	replication string // to the instance that the standby here follows
}

func (k *Keeper) loginLoop(ctx context.Context) {
	timer := time.NewTimer(loginAgain)
	defer timer.Stop()
	var last time.Duration
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		timer.Reset(loginAgain)
		s := k.snapshot()
		awaitsWAL := s.Report.Sample != nil && !s.Report.Sample.Primary && !s.Report.Sample.ReceiverUp
		if now := k.opts.Clock(); last == 0 || awaitsWAL || s.logins != (refusedLogins{}) || now-last >= loginEvery {
			last = now
			found := k.tryLogins(ctx, s)
			if ctx.Err() != nil {
				return
			}
			k.updateShared(func(s *shared) { s.logins = found })
			if found != s.logins {
				k.news.Notify()
			}
		}
	}
}

// tryLogins opens new connections, if the instance here answers on the present one.
func (k *Keeper) tryLogins(ctx context.Context, s shared) refusedLogins {
	if s.Report.Sample == nil {
		return refusedLogins{}
	}
	ctx, cancel := context.WithTimeout(ctx, loginLimit)
	defer cancel()
	out := refusedLogins{superuser: whyNoLogin(k.opts.Client.CheckLogin(ctx))}
	db := s.DB()
	if db == nil || s.Report.Sample.Primary || db.Spec.FollowConfig == nil || db.Spec.FollowConfig.Type != cluster.FollowInternal {
		return out
	}
	followed := s.Data.DBs[db.Spec.FollowConfig.DBUID]
	if followed == nil || followed.Status.ListenAddress == "" {
		return out
	}
	from := postgresql.Source{Host: followed.Status.ListenAddress, Port: followed.Status.Port, ApplicationName: "login_" + conf.ApplicationName(db.UID)}
	for _, from := range k.passwords.ReplicationLogins(from) {
		if out.replication = whyNoLogin(k.opts.Client.CheckReplicationLogin(ctx, from)); out.replication == "" {
			break
		}
	}
	return out
}

// whyNoLogin returns why PostgreSQL refuses a login; "" if it accepts it or doesn't answer.
func whyNoLogin(err error) string {
	if !errors.Is(err, postgresql.ErrLoginRejected) {
		return ""
	}
	return refusalIn(err.Error())
}

// refusalIn returns what PostgreSQL said, of the text of an ErrLoginRejected.
func refusalIn(text string) string {
	_, why, _ := strings.Cut(text, postgresql.ErrLoginRejected.Error()+": ")
	return strings.TrimPrefix(why, "pq: ")
}
