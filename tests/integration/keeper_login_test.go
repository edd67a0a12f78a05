//go:build integration

package integration

import (
	"database/sql"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/tests/lib/harness"
)

// The keeper can log in without its private socket and without the database postgres. It distinguishes a
// rejected login from an unresponsive PostgreSQL.
func TestKeeperLoginFallbacks(t *testing.T) {
	t.Parallel()
	n := newNode(t, "a", postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
	n.initialise(cluster.NewConfig{Encoding: "UTF8", Locale: "C"})
	n.query("create role admin superuser login")
	n.client.Close()
	sample := func() error {
		i := n.another()
		defer i.client.Close()
		_, err := i.client.Sample(short(t))
		return err
	}
	n.must(os.Remove(filepath.Join(n.options.DataDir, "..", "sockets", ".s.PGSQL."+n.options.Port)))
	if err := sample(); err != nil {
		t.Errorf("without the private socket: %v", err)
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

// Clients connect by TCP, so a master whose socket files have been removed is reported, and neither restarted nor
// replaced.
func TestRemovedSocketsAreReported(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1})
	master, _ := c.Roles()
	postmaster := master.Postmaster()
	for _, dir := range []string{"/tmp", filepath.Join(master.DataDir, "sockets")} {
		if err := os.Remove(filepath.Join(dir, ".s.PGSQL."+master.Port)); err != nil {
			t.Fatal(err)
		}
	}
	awaitProblem(t, c, "socket files of PostgreSQL have been removed", master.UID)
	if got := master.Postmaster(); got != postmaster {
		t.Errorf("the postmaster is %d, want %d", got, postmaster)
	}
}

func TestKeeperNoticesWraparound(t *testing.T) {
	t.Parallel()
	n := newNode(t, "a", postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
	n.initialise(cluster.NewConfig{Encoding: "UTF8", Locale: "C"})
	admin := n.session("template1")

	// Only the catalog says so, which avoids a restart with pg_resetwal.
	for _, step := range []struct {
		frozenXID string
		want      bool
	}{
		{"(txid_current() + 2147483648 + 500000)::text::xid", true},
		{"'3'", false},
	} {
		_, err := admin.Exec("update pg_database set datfrozenxid = " + step.frozenXID + " where datname = 'template0'")
		n.must(err)
		if got := n.sample().Wraparound; got != step.want {
			t.Errorf("with datfrozenxid = %s: Wraparound = %t, want %t", step.frozenXID, got, step.want)
		}
	}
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
