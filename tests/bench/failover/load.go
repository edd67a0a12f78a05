package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"time"

	"stolon/internal/mono"
	"stolon/tests/harness"
)

// loads are the background write loads.
var loads = map[string]func(*harness.Script, []harness.Server){
	"rows":    func(*harness.Script, []harness.Server) {},
	"bulk":    bulk,
	"inserts": inserts,
}

const (
	bulkClients = 2
	// bulkRounds is after how many inserts a client empties its table, so that the
	// disk doesn't fill up.
	bulkRounds = 50
)

// bulk inserts wide rows in batches of a thousand, unthrottled, until the test ends. A master that is
// killed under this load almost always leaves an incomplete WAL record.
func bulk(t *harness.Script, servers []harness.Server) {
	ctx, cancel := context.WithCancel(context.Background())
	var all sync.WaitGroup
	t.Cleanup(func() { cancel(); all.Wait() })
	for client := range bulkClients {
		table := fmt.Sprintf("bulk%d", client)
		servers[0].Query("create table " + table + " (t text)")
		all.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				statement := "insert into " + table + " select repeat('x', 1 + i % 1900) from generate_series(1, 1000) i"
				if i%bulkRounds == bulkRounds-1 {
					statement = "truncate " + table
				}
				if _, err := servers[(client+i)%len(servers)].Try(10*time.Second, statement); err != nil {
					time.Sleep(10 * time.Millisecond)
				}
			}
		})
	}
}

// inserts runs pgbench with 8 clients that insert single rows as fast as they can, until the test
// ends. The standbys' positions then often differ when the master is killed.
func inserts(t *harness.Script, servers []harness.Server) {
	servers[0].Query("create table inserted (n int)")
	script := filepath.Join(t.TempDir(), "insert.sql")
	if err := os.WriteFile(script, []byte("insert into inserted values (1);\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var group sync.WaitGroup
	t.Cleanup(func() {
		cancel()
		group.Wait()
	})
	pgbench := filepath.Join(harness.PGBin(), "pgbench")
	if _, err := os.Stat(pgbench); err != nil {
		t.Fatal(err)
	}
	s := servers[0]
	args := []string{"-n", "-c", "8", "-T", "3600", "-f", script, "-h", s.Host, "-p", s.Port, "-U", s.User, "postgres"}
	group.Go(func() {
		for mono.Sleep(ctx, 10*time.Millisecond) {
			cmd := exec.CommandContext(ctx, pgbench, args...)
			cmd.Env = append(os.Environ(), "PGPASSWORD="+s.Password)
			_ = cmd.Run() // it ends with an error at each failover
		}
	})
}
