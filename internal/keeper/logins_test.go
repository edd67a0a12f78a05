package keeper

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql"
)

// An operator changes the password of a role. PostgreSQL and the keeper keep working on their existing connections.
func TestRejectedLoginIsReportedBeforeItIsNeeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		reported := func() []event.Code { return problemCodes(h.info().Problems) }
		if synctest.Sleep(10 * time.Second); len(reported()) != 0 {
			t.Fatalf("initial problems = %s, want none", h.info().Problems)
		}
		refused := fmt.Errorf("connect: %w",
			loginError(cluster.LoginRejected, `pq: password authentication failed for user "postgres"`))
		h.pg.set(func() { h.pg.fails["log in"] = refused })
		synctest.Sleep(10 * time.Second)
		if i := h.info(); !slices.Equal(reported(), []event.Code{event.NoLogin}) || !i.PostgresState.Healthy ||
			i.PostgresState.Login.Error != `password authentication failed for user "postgres"` {
			t.Errorf("10 s later it reports %s, %+v", i.Problems, i.PostgresState)
		}
		h.pg.set(func() { delete(h.pg.fails, "log in") })
		if synctest.Sleep(10 * time.Second); len(reported()) != 0 || h.info().PostgresState.Login.Error != "" {
			t.Errorf("10 s after the repair it reports %s", h.info().Problems)
		}
	})
}

// The WAL receiver reports why it can't connect only in PostgreSQL's log.
func TestStandbyReportsRejectedReplicationLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runningStandby(t, false)
		defer h.stop()
		synctest.Sleep(time.Minute)
		h.pg.set(func() {
			h.pg.sample.ReceiverUp, h.pg.sample.AwaitsWAL = false, true
			h.pg.fails["replication login"] = fmt.Errorf("connect: %w",
				loginError(cluster.LoginRejected, "pq: password authentication failed"))
		})
		synctest.Sleep(15 * time.Second)
		if i := h.info(); !slices.Equal(problemCodes(i.Problems), []event.Code{event.NoReplication}) ||
			!strings.Contains(i.Problems[0].Text, "password authentication failed") {
			t.Errorf("15 s later it reports %s", i.Problems)
		}
		h.pg.set(func() { delete(h.pg.fails, "replication login") })
		if synctest.Sleep(10 * time.Second); len(h.info().Problems) != 0 {
			t.Errorf("10 s after the repair it reports %s", h.info().Problems)
		}
	})
}

func loginError(failure cluster.Cause, message string) error {
	return &postgresql.LoginError{Failure: failure, Cause: errors.New(message)}
}

func TestFullServerIsReportedAndStaysHealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := running(t, nil)
		defer h.stop()
		h.pg.set(func() { h.pg.fails["log in"] = loginError(cluster.LoginFull, "too many clients") })
		synctest.Sleep(10 * time.Second)
		if st := h.info().PostgresState; !st.Healthy || st.Login.Failure != cluster.LoginFull {
			t.Errorf("10 s later it reports %+v, want a healthy instance that is full", st)
		}
	})
}
