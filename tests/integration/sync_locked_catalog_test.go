//go:build integration

package integration

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/event"
	"stolon/tests/lib/harness"
)

// loseSyncStandby kills the synchronous standby. The sentinel is frozen, so that commits wait until it is resumed.
func (c syncCluster) loseSyncStandby() {
	c.Sentinels[0].Freeze()
	c.sync.KillBoth()
}

// startWaiting starts a command on the master, and returns when a process title has that text.
func (c syncCluster) startWaiting(t *testing.T, command, title string) <-chan error {
	t.Helper()
	result := make(chan error, 1)
	go func() {
		_, err := c.master.SQL().Try(2*waitTimeout, command)
		result <- err
	}()
	harness.Await(t, waitTimeout, "a process title has "+title, func() (string, bool) {
		titles := c.master.ProcessTitles()
		return titles, strings.Contains(titles, title)
	})
	return result
}

// A commit keeps its locks while it waits for a standby. If that leaves a catalog locked, the keeper can't log in to
// replace the standby (protocol.md K21).
func TestSyncStandbyIsReplacedWhileACatalogIsLocked(t *testing.T) {
	t.Parallel()
	const vacuum, commits = "vacuum full pg_class", "VACUUM waiting for"
	for name, tt := range map[string]struct {
		patch          string
		before         string // a CREATE TABLE that waits for the standby too
		command, title string
		endSessions    bool // the keeper's, which would need no lock for what they have cached
		since          int  // the first major version that has the command
	}{
		"logins wait":          {command: vacuum, title: commits},
		"samples wait":         {command: vacuum, title: commits, endSessions: true},
		"authentication waits": {command: "reindex table pg_authid", title: "REINDEX waiting for", endSessions: true},
		"repack":               {command: "repack pg_class", title: "REPACK waiting for", since: 19},
		"remote_apply": {
			patch: `{"pgParameters": {"synchronous_commit": "remote_apply"}}`, command: vacuum, title: commits,
		},
		"the command is queued": {
			before: "select count(*) from pg_class; create table other ()", command: vacuum, title: "VACUUM waiting",
		},
		"the wait outlasts the keeper's queries": {
			patch: `{"silenceTimeout": "12s", "failInterval": "30s"}`, command: vacuum, title: commits,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if harness.MajorVersion(t) < tt.since {
				// Job pg19 runs this.
				t.Skip("this version lacks the command")
			}
			c := startSyncCluster(t, nil)
			if tt.patch != "" {
				c.Patch(tt.patch)
			}

			c.loseSyncStandby()
			if tt.before != "" {
				c.startWaiting(t, tt.before, "CREATE TABLE waiting for")
			}
			result := c.startWaiting(t, tt.command, tt.title)
			if tt.endSessions && len(c.master.SignalServer(harness.Superuser+" postgres [local]", unix.SIGTERM)) == 0 {
				t.Fatal("the keeper has no session")
			}
			c.Sentinels[0].Resume()

			c.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
			c.AwaitRoute(waitTimeout, c.master)
			c.writer.WantAll(t, c.master.SQL())
			if err := <-result; err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("the command's result is %v, want that its session was terminated", err)
			}
		})
	}
}

// A standby that is delayed by a busy disk looks like one whose flush or replay hangs. So the keeper waits longer for
// both, and the master stays although its keeper gets no sample.
func TestMaintenanceOfACatalogWaitsLongerForAStandbyThatAnswers(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		synchronousCommit, process string
		resumes                    bool
	}{
		"the flush is slow":  {"on", "walreceiver", true},
		"the flush hangs":    {"on", "walreceiver", false},
		"the replay is slow": {"remote_apply", "startup", true},
		"the replay hangs":   {"remote_apply", "startup", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startSyncCluster(t, map[string]string{"synchronous_commit": tt.synchronousCommit})
			c.Patch(`{"failInterval": "10s"}`)
			c.sync.SignalServer(tt.process, unix.SIGSTOP)
			defer c.sync.SignalServer(tt.process, unix.SIGCONT)
			result := c.startWaiting(t, "vacuum full pg_class", "VACUUM waiting for")
			if len(c.master.SignalServer(harness.Superuser+" postgres [local]", unix.SIGTERM)) == 0 {
				t.Fatal("the keeper has no session")
			}

			harness.WantSameMaster(t, c.Cluster, 22*time.Second) // a failover would have begun
			if problems := c.Problems("status"); !event.Contains(problems, event.CommitsSlow) {
				t.Errorf("status reports %v, want %s", problems, event.CommitsSlow)
			}
			if tt.resumes {
				c.sync.SignalServer(tt.process, unix.SIGCONT)
			}

			if err := <-result; (err == nil) != tt.resumes || errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("the command's result is %v, want success: %t", err, tt.resumes)
			}
			c.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
			c.AwaitRoute(waitTimeout, c.master)
			c.writer.WantAll(t, c.master.SQL())
		})
	}
}

func TestMaintenanceThatLocksNoCatalogWaitsForTheStandby(t *testing.T) {
	t.Parallel()
	c := startSyncCluster(t, nil)
	c.master.SQL().Query("create table vacuumed (n int)")
	c.loseSyncStandby()
	result := c.startWaiting(t, "vacuum full vacuumed", "VACUUM waiting for")

	time.Sleep(8 * time.Second) // the duration of the fault: more than twice silenceTimeout
	c.Sentinels[0].Resume()
	if err := <-result; err != nil {
		t.Errorf("the command failed: %v", err)
	}
}

// The keeper terminates no COMMIT, but reports the lock. The operator then sends SIGTERM to the waiting commits.
func TestOperatorEndsACommitThatLocksACatalog(t *testing.T) {
	t.Parallel()
	c := startSyncCluster(t, nil)
	c.loseSyncStandby()
	result := c.startWaiting(t, "begin; reindex table pg_authid; commit", "COMMIT waiting for")
	if len(c.master.SignalServer(harness.Superuser+" postgres [local]", unix.SIGTERM)) == 0 {
		t.Fatal("the keeper has no session")
	}
	c.Sentinels[0].Resume()

	harness.Await(t, waitTimeout, "status reports the lock", func() (string, bool) {
		problems := c.Problems("status")
		return fmt.Sprint(problems), event.Contains(problems, event.CatalogLocked)
	})
	// The duration of the fault: longer than a query of the keeper, and than failInterval.
	for end := time.Now().Add(15 * time.Second); time.Now().Before(end); time.Sleep(time.Second) {
		problems := c.Problems("status")
		misleads := event.Contains(problems, event.NoEligibleMasters) || event.Contains(problems, event.LoginsFail)
		if misleads || !event.Contains(problems, event.CatalogLocked) {
			t.Fatalf("status reports %v, want the lock instead of a failed master", problems)
		}
	}
	select {
	case err := <-result:
		t.Fatalf("the transaction has ended without the operator: %v", err)
	default:
	}

	// The command is that of troubleshooting.md.
	pkill := exec.Command("pkill", "-TERM", "-P", strconv.Itoa(c.master.Postmaster()), "-f", "waiting for [0-9A-F]+/")
	if out, err := pkill.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", pkill, err, out)
	}
	c.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
	c.AwaitRoute(waitTimeout, c.master)
	c.writer.WantAll(t, c.master.SQL())
	c.AwaitResolved(waitTimeout, "status", event.CatalogLocked)
}
