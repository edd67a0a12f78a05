//go:build integration

package hostfaults

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sys/unix"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

//go:embed testdata/Query.java
var queryJava string

// A driver runs a statement on a new connection, with the settings of doc/getting-started/applications.md. hosts is a
// comma-separated list of host:port.
type driver func(ctx context.Context, hosts, statement string) error

// documentedDrivers returns libpq, JDBC and pgx by their names.
func documentedDrivers(t *testing.T) map[string]driver {
	t.Helper()
	source := servers.TempFile(t, "Query.java", queryJava)
	libpqSettings := harness.DocumentedSettings(t, "postgresql")
	jdbcSettings := harness.DocumentedSettings(t, "jdbc:postgresql")

	return map[string]driver{
		"libpq": func(ctx context.Context, hosts, statement string) error {
			url := fmt.Sprintf("postgresql://%s/postgres?%s", hosts, libpqSettings)
			return runClient(ctx, filepath.Join(harness.PGBin(), "psql"), "--no-psqlrc", "-c", statement, url)
		},
		"jdbc": func(ctx context.Context, hosts, statement string) error {
			url := fmt.Sprintf("jdbc:postgresql://%s/postgres?%s&socketTimeout=12", hosts, jdbcSettings)
			return runClient(ctx, "java", "-cp", "/usr/share/java/postgresql.jar", source, url, statement)
		},
		"pgx": queryWithPgx,
	}
}

func runClient(ctx context.Context, program string, args ...string) error {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), "PGUSER="+harness.Superuser, "PGPASSWORD="+harness.SuperuserPassword)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

func queryWithPgx(ctx context.Context, hosts, statement string) error {
	config, err := pgx.ParseConfig(fmt.Sprintf("postgresql://%s/postgres?connect_timeout=35", hosts))
	if err != nil {
		return err
	}
	config.User = harness.Superuser
	config.Password = harness.SuperuserPassword

	// doc/getting-started/applications.md shows this dialer.
	dialer := net.Dialer{
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 2 * time.Second, Interval: time.Second},
		Control: func(_, _ string, c syscall.RawConn) (err error) {
			set := func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, 3000) }
			controlErr := c.Control(set)
			return errors.Join(controlErr, err)
		},
	}
	config.DialFunc = dialer.DialContext

	conn, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	_, err = conn.Exec(ctx, statement)
	return err
}

type outcome struct {
	driver  string
	err     error
	elapsed time.Duration
	expired bool // the test gave up before the driver did
}

// startDrivers runs a statement with each driver. wait returns when all of them have returned. It ends them after a
// time that is shorter than their connect_timeout. That time counts from the call of wait, because on a busy machine
// Java takes many seconds to compile the client and connect, which its socketTimeout doesn't cover.
func startDrivers(t *testing.T, hosts, statement string) (wait func() []outcome) {
	t.Helper()
	drivers := documentedDrivers(t)
	outcomes := make(chan outcome, len(drivers))
	began := time.Now()
	ctx, cancel := context.WithCancel(t.Context())
	for name, query := range drivers {
		go func() {
			err := query(ctx, hosts, statement)
			outcomes <- outcome{driver: name, err: err, elapsed: time.Since(began), expired: ctx.Err() != nil}
		}()
	}

	return func() (all []outcome) {
		defer time.AfterFunc(34*time.Second, cancel).Stop()
		for range drivers {
			o := <-outcomes
			t.Logf("%s returned after %s", o.driver, o.elapsed.Round(100*time.Millisecond))
			all = append(all, o)
		}
		return all
	}
}

func wantSuccess(t *testing.T, outcomes []outcome) {
	t.Helper()
	for _, o := range outcomes {
		if o.err != nil {
			t.Errorf("%s: %v", o.driver, o.err)
		}
	}
}

func TestDocumentedClientSettings(t *testing.T) {
	t.Parallel()
	c, network := start(t, harness.Options{Keepers: 1, Proxies: 2})
	first, second := c.Proxies[0].SQL(), c.Proxies[1].SQL()
	hosts := strings.Join([]string{first.Host + ":" + first.Port, second.Host + ":" + second.Port}, ",")

	// The proxy becomes silent while the drivers wait for an answer.
	waitForSessions := startDrivers(t, hosts, "select pg_sleep(600)")
	second.AwaitQuery(waitTimeout, "select count(*) from pg_stat_activity where wait_event = 'PgSleep'", "3")
	network.Host(c.Proxies[0].Name).Drop(first.Port)

	t.Run("new connections skip a silent proxy", func(t *testing.T) {
		wantSuccess(t, startDrivers(t, hosts, "select 1")())
	})
	t.Run("sessions through a silent proxy end", func(t *testing.T) {
		for _, o := range waitForSessions() {
			if o.err == nil || o.expired {
				t.Errorf("%s: got %v (ended by the test: %t), want an error of the driver", o.driver, o.err, o.expired)
			}
		}
	})
	t.Run("new connections wait for a master", func(t *testing.T) {
		keeper := c.Keepers[0]
		keeper.KillBoth()
		wait := startDrivers(t, second.Host+":"+second.Port, "select 1")
		awaitWaitingClients(t, c, 3)
		time.Sleep(6 * time.Second) // longer than the TCP timeouts, and than JDBC's default sslResponseTimeout
		keeper.Start()
		wantSuccess(t, wait())
	})
}

func awaitWaitingClients(t *testing.T, c *harness.Cluster, want int) {
	t.Helper()
	harness.Await(t, waitTimeout, "the proxies hold the clients", func() (string, bool) {
		state, err := c.Store.State(t.Context())
		if err != nil {
			return err.Error(), false
		}
		waiting := 0
		for _, info := range state.Proxies {
			waiting += info.Waiting
		}
		return fmt.Sprint(waiting), waiting == want
	})
}
