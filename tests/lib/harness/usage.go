package harness

import (
	"context"
	"database/sql"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"time"

	"stolon/internal/mono"
)

// Usage describes a cluster that is in use.
type Usage struct {
	SharedBuffers string
	Scale         int // of pgbench's tables
	Rate          int // of all writers together, in transactions per second; 0 for no limit
	Databases     int
	IdleSessions  int
}

// FullUsage is the cluster in use for which times are measured. It needs 8 GB of memory.
var FullUsage = Usage{SharedBuffers: "1GB", Scale: 40, Databases: 60, IdleSessions: 300}

const (
	pgbenchWriters = 4
	// pgbenchRestartDelay is the time between the end of a writer's session and its next one.
	pgbenchRestartDelay = 100 * time.Millisecond
)

// Parameters returns the pgParameters that the usage needs.
func (u Usage) Parameters() map[string]string {
	return map[string]string{"shared_buffers": u.SharedBuffers, "max_connections": strconv.Itoa(u.IdleSessions + 100)}
}

// Start creates the tables and the databases, and runs pgbench's writers until the test ends.
func (u Usage) Start(s Server) {
	s.t.Helper()
	for i := range u.Databases {
		s.Query(fmt.Sprint("create database db", i))
	}
	load := pgbench(context.Background(), s, "--initialize", "--init-steps=dtGp", fmt.Sprint("--scale=", u.Scale))
	if out, err := load.CombinedOutput(); err != nil {
		s.t.Fatalf("pgbench --initialize: %v\n%s", err, out)
	}

	args := []string{"--no-vacuum", "--time=86400"}
	if u.Rate > 0 {
		args = append(args, fmt.Sprint("--rate=", u.Rate/pgbenchWriters))
	}
	ctx, stop := context.WithCancel(context.Background())
	var writers sync.WaitGroup
	for range pgbenchWriters {
		writers.Go(func() {
			for mono.Sleep(ctx, pgbenchRestartDelay) {
				_ = pgbench(ctx, s, args...).Run() // it ends with its session
			}
		})
	}
	s.t.Cleanup(func() {
		stop()
		writers.Wait()
	})
}

func pgbench(ctx context.Context, s Server, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, filepath.Join(PGBin(), "pgbench"), append(args, s.ConnInfo())...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// OpenIdleSessions opens the idle sessions, which don't reconnect, and returns a function that closes them.
func (u Usage) OpenIdleSessions(s Server) (closeAll func()) {
	s.t.Helper()
	var all []*sql.DB
	for i := range u.IdleSessions {
		db, err := sql.Open("postgres", fmt.Sprint(s.dsn(), " dbname=db", i%u.Databases))
		if err == nil {
			err = db.Ping()
		}
		if err != nil {
			s.t.Fatalf("port %s: idle session %d: %v", s.Port, i, err)
		}
		all = append(all, db)
	}
	return func() {
		for _, db := range all {
			db.Close()
		}
	}
}
