package harness

import (
	"os/exec"
	"strings"
	"testing"
	"time"
)

// WantNoErrors calls during while several processes of pgbench write to a database. It fails the test if one
// of them gets an error or loses its connection.
func WantNoErrors(t testing.TB, s Server, database string, timeout time.Duration, during func()) {
	t.Helper()
	const clients = 3
	s = s.With("dbname=" + database)
	s.Query("create table benched (at timestamptz)")
	awaitCommits := func() {
		now := time.Now().Format(time.RFC3339Nano)
		s.AwaitQuery(timeout, "select count(*) > 50 from benched where at > '"+now+"'", "true")
	}

	for range clients {
		var output strings.Builder
		cmd := exec.Command("pgbench", "--no-vacuum", "--file=-", "--rate=15", "--time=86400",
			"--host", s.Host, "--port", s.Port, "--username", s.User, database)
		cmd.Env = append(cmd.Environ(), "PGPASSWORD="+s.Password)
		cmd.Stdin = strings.NewReader("begin;\ninsert into benched values (now());\n\\sleep 10 ms\ncommit;\n")
		cmd.Stderr = &output
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		defer func() {
			_ = cmd.Process.Kill() // it may have exited
			err := cmd.Wait()
			if cmd.ProcessState.Exited() {
				t.Errorf("pgbench: %v\n%s", err, &output)
			}
		}()
	}

	awaitCommits()
	during()
	awaitCommits()
}
