// Package testutil has fixtures for the tests of the packages below internal/postgresql.
package testutil

import (
	"encoding/binary"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"stolon/internal/postgresql/proc"
	"stolon/internal/postgresql/wal"
)

var dataDirEntries = strings.Fields(`PG_VERSION base global global/pg_control pg_dynshmem pg_logical pg_multixact
	pg_notify pg_replslot pg_serial pg_snapshots pg_stat pg_stat_tmp pg_subtrans pg_tblspc pg_twophase pg_wal pg_xact`)

// Options describes an instance whose data directory doesn't exist yet. Its only program is a
// postgres that prints version 15.
func Options(t *testing.T) proc.Options {
	t.Helper()
	dataDir := filepath.Join(t.TempDir(), "postgres")
	o := proc.Options{DataDir: dataDir, BinDir: t.TempDir(), Port: "5432", Superuser: "su"}
	Script(t, o.BinDir, "postgres", "echo 'postgres (PostgreSQL) 15.4'")
	return o
}

// Script installs a shell script as one of PostgreSQL's programs.
func Script(t *testing.T, binDir, name, script string) {
	t.Helper()
	Must(t, os.WriteFile(filepath.Join(binDir, name), []byte("#!/bin/sh\n"+script), 0o700))
}

// SocketDir returns a temporary directory whose path is short enough for a socket.
func SocketDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "s")
	Must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// Exists reports whether a file exists.
func Exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// Must fails the test if err is not nil.
func Must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// ControlFile returns the content of a pg_control.
func ControlFile(version, state uint32, checkpoint wal.LSN, timeline uint32) []byte {
	b := make([]byte, 8192)
	order := binary.NativeEndian
	order.PutUint64(b, 7654321098765432109)
	order.PutUint32(b[8:], version)
	order.PutUint32(b[16:], state)
	order.PutUint64(b[24:], 1700000000)
	order.PutUint64(b[32:], uint64(checkpoint))
	order.PutUint64(b[40:], uint64(checkpoint)&^0xFFF)
	order.PutUint32(b[48:], timeline)
	return b
}

// DataDir creates a fake data directory of PostgreSQL 15. state is a value of the enum DBState.
func DataDir(t *testing.T, dir string, state uint32) {
	t.Helper()
	for _, part := range dataDirEntries {
		path := filepath.Join(dir, part)
		Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		switch part {
		case "PG_VERSION":
			Must(t, os.WriteFile(path, []byte("15\n"), 0o600))
		case "global/pg_control":
			Must(t, os.WriteFile(path, ControlFile(1300, state, 0x2000028, 1), 0o600))
		default:
			Must(t, os.MkdirAll(path, 0o700))
		}
	}
}

// RunServer runs a fake server process in a data directory until the test ends. args[0] is its
// title, and args[1] its lifetime in seconds.
func RunServer(t *testing.T, dir string, args ...string) {
	t.Helper()
	sleep, err := exec.LookPath("sleep")
	Must(t, err)
	executable, err := os.ReadFile(sleep)
	Must(t, err)
	path := filepath.Join(t.TempDir(), "postgres")
	Must(t, os.WriteFile(path, executable, 0o700))
	server := &exec.Cmd{Path: path, Args: args, Dir: dir}
	Must(t, server.Start())
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
	})
}
