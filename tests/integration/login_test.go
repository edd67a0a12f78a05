//go:build integration

package integration

import (
	"database/sql"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
)

// The keeper can log in without its socket file and without the database postgres. It distinguishes a
// rejected login from an unresponsive PostgreSQL.
func TestKeeperLoginFallbacks(t *testing.T) {
	t.Parallel()
	n := newNode(t, "a", postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
	n.options.ListenAddress = "127.0.0.1"
	n.initialise(cluster.NewConfig{Encoding: "UTF8", Locale: "C"})
	n.query("create role admin superuser login")
	n.client.Close()
	sample := func() error {
		i := n.another()
		defer i.client.Close()
		_, err := i.client.Sample(short(t))
		return err
	}
	for _, dir := range []string{n.options.SocketDir, filepath.Join(n.options.DataDir, "..", "sockets")} {
		n.must(os.Remove(filepath.Join(dir, ".s.PGSQL."+n.options.Port)))
	}
	if err := sample(); err != nil {
		t.Errorf("without the socket's file: %v", err)
	}
	n.as("admin", "alter database postgres rename to other")
	if err := sample(); err != nil {
		t.Errorf("without database postgres: %v", err)
	}
	n.as("admin", "alter role su nologin")
	if err := sample(); !errors.Is(err, postgresql.ErrLoginRejected) {
		t.Errorf("without the right to log in: %v, want %v", err, postgresql.ErrLoginRejected)
	}
	n.as("admin", "alter role su login")
	n.must(n.postmaster.Stop(short(t), postgresql.Fast))
	if err := sample(); err == nil || errors.Is(err, postgresql.ErrLoginRejected) {
		t.Errorf("while PostgreSQL is down: %v", err)
	}
}

// The keeper measures what clients get, although its own sessions override the settings (doc/protocol.md K19).
func TestKeeperNoticesRefusedWritesAndLogins(t *testing.T) {
	t.Parallel()
	n := newNode(t, "a", postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
	n.options.ListenAddress = "127.0.0.1"
	n.instance = n.another()
	n.initialise(cluster.NewConfig{Encoding: "UTF8", Locale: "C"})
	admin := n.session("template1")

	const readOnly = " set default_transaction_read_only = "
	for _, step := range []struct {
		statement string
		want      cluster.StallCause
	}{
		{"create role app login", ""},
		{"alter role app" + readOnly + "on", ""}, // the superuser owns the database and may be the application's role
		{"alter database postgres" + readOnly + "yes", cluster.ReadOnly},
		{"alter role app in database postgres" + readOnly + "off", ""},
		{"alter database postgres reset all", ""},
		{"create database app owner app", cluster.ReadOnly}, // postgres has no tables
		{"alter role app reset all", ""},
		{"alter role all" + readOnly + "true", cluster.ReadOnly},
		{"alter database app" + readOnly + "off", ""},
		{"alter role all reset all", ""},
		{"alter database postgres" + readOnly + "on", ""},
		{"alter database postgres reset all", ""},
		{ // only the catalog says so, which avoids a restart with pg_resetwal
			`update pg_database set datfrozenxid = (txid_current() + 2147483648 + 500000)::text::xid
			where datname = 'template0'`,
			cluster.Wraparound,
		},
		{"update pg_database set datfrozenxid = '3' where datname = 'template0'", ""},
	} {
		_, err := admin.Exec(step.statement)
		n.must(err)
		s, err := n.client.Sample(short(t))
		n.must(err)
		if s.WriteRefusal != step.want {
			t.Errorf("after %s: writes are refused for %q, want %q", step.statement, s.WriteRefusal, step.want)
		}
	}

	n.must(n.client.CheckLogin(short(t)))
	if n.query("select current_setting('server_version_num')::int >= 170000") == "true" {
		checkLoginTriggers(t, n, "postgres")
		checkLoginTriggers(t, n, "app")
	}
}

func checkLoginTriggers(t *testing.T, n *node, database string) {
	t.Helper()
	db := n.session(database)
	exec := func(statements string) {
		_, err := db.Exec(statements)
		n.must(err)
	}
	exec(`create table logins (n int);
		create function on_login() returns event_trigger language plpgsql as 'begin end';
		create event trigger on_login on login execute function on_login()`)

	for body, wantError := range map[string]string{
		"perform from logins":                                      "",
		"insert into logins values (1)":                            "",
		"insert into absent values (1)":                            "absent",
		"raise insufficient_privilege using message = $$go away$$": "go away",
		"raise internal_error using message = $$a bug$$":           "a bug",
	} {
		exec("create or replace function on_login() returns event_trigger language plpgsql as 'begin " + body + "; end'")
		err := n.client.CheckLogin(short(t))
		got := postgresql.LoginOf(err)
		isBlocked := got.Failure == cluster.LoginBlocked && strings.Contains(got.Error, wantError)
		if (wantError == "" && err != nil) || (wantError != "" && !isBlocked) {
			t.Errorf("trigger %q in %s: got %+v (%v), want the error %q", body, database, got, err, wantError)
		}
	}

	var written int
	n.must(db.QueryRow("select count(*) from logins").Scan(&written))
	if written > 0 {
		t.Errorf("the test logins wrote %d rows in %s", written, database)
	}
	exec("drop event trigger on_login")
}

// session returns one connection of the superuser to a database, which stays open until the test ends.
func (n *node) session(database string) *sql.DB {
	n.t.Helper()
	db, err := sql.Open("postgres", "host=127.0.0.1 user=su sslmode=disable port="+n.options.Port+" dbname="+database)
	n.must(err)
	n.t.Cleanup(func() { db.Close() })
	db.SetMaxOpenConns(1)
	return db
}
