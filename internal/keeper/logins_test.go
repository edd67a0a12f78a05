package keeper

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/event"
	"stolon/internal/postgresql"
)

// An operator changes the password of a role. PostgreSQL and the keeper still work, with the
// connections that they have.
func TestARefusedLoginIsReportedBeforeItIsNeeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := running(t, nil)
		defer b.stop()
		told := func() []event.Code { return problemCodes(b.info().Problems) }
		if settle(10 * time.Second); len(told()) != 0 {
			t.Fatalf("without a cause it reports %s", b.info().Problems)
		}
		refused := fmt.Errorf("connect: %w", &postgresql.LoginError{Cause: errors.New(`pq: password authentication failed for user "postgres"`)})
		b.pg.set(func() { b.pg.fails["log in"] = refused })
		settle(loginInterval + 10*time.Second)
		if i := b.info(); !slices.Equal(told(), []event.Code{event.NoLogin}) || !i.PostgresState.Healthy || i.PostgresState.LoginError != `password authentication failed for user "postgres"` {
			t.Errorf("after a minute it reports %s, %+v", i.Problems, i.PostgresState)
		}
		b.pg.set(func() { delete(b.pg.fails, "log in") })
		if settle(10 * time.Second); len(told()) != 0 || b.info().PostgresState.LoginError != "" {
			t.Errorf("10 s after it was mended it reports %s", b.info().Problems)
		}
	})
}

// Its WAL receiver only says in PostgreSQL's log why it can't connect.
func TestAStandbySaysWhyItsMasterRefusesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := elected(t, false)
		defer b.stop()
		settle(time.Minute)
		b.pg.set(func() {
			b.pg.sample.ReceiverUp, b.pg.sample.AwaitsWAL = false, true
			b.pg.fails["serves WAL"] = fmt.Errorf("connect: %w", &postgresql.LoginError{Cause: errors.New("pq: password authentication failed")})
		})
		settle(15 * time.Second)
		if i := b.info(); !slices.Equal(problemCodes(i.Problems), []event.Code{event.NoReplication}) || !strings.Contains(i.Problems[0].Text, "password authentication failed") {
			t.Errorf("15 s later it reports %s", i.Problems)
		}
		b.pg.set(func() { delete(b.pg.fails, "serves WAL") })
		if settle(10 * time.Second); len(b.info().Problems) != 0 {
			t.Errorf("10 s after it was mended it reports %s", b.info().Problems)
		}
	})
}
