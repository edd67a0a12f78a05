//go:build integration

package integration

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
)

// The keeper can log in without its socket file and without the database postgres. It distinguishes a
// rejected login from an unresponsive PostgreSQL.
func TestKeeperLoginFallbacks(t *testing.T) {
	if !asPostgres(t) {
		return
	}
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
