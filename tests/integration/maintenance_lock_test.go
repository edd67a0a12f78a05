//go:build integration

package integration

import (
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/tests/harness"
)

// startWithoutSyncStandby kills the synchronous standby and starts a command, whose result it returns. The sentinel is
// frozen, so that the command's commit waits.
func (c syncCluster) startWithoutSyncStandby(t *testing.T, command string) <-chan error {
	t.Helper()
	c.Sentinels[0].Freeze()
	c.sync.KillBoth()

	result := make(chan error, 1)
	go func() {
		_, err := c.master.SQL().Try(2*waitTimeout, command)
		result <- err
	}()
	harness.Await(t, waitTimeout, "the command waits for the standby", func() (string, bool) {
		titles := c.master.ProcessTitles()
		return titles, strings.Contains(titles, strings.ToUpper(strings.Fields(command)[0])+" waiting for ")
	})
	return result
}

// A commit keeps its locks while it waits for a standby. If one is on a catalog, the keeper can't log in to replace
// that standby (protocol.md K21).
func TestSyncStandbyIsReplacedWhileACatalogIsLocked(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		command     string
		endSessions bool // the keeper's, which would need no lock for what they have cached
	}{
		"logins wait":          {"vacuum full pg_class", false},
		"samples wait":         {"vacuum full pg_class", true},
		"authentication waits": {"reindex table pg_authid", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startSyncCluster(t, nil)
			result := c.startWithoutSyncStandby(t, tt.command)
			if tt.endSessions {
				c.master.SignalServer(harness.Superuser+" postgres [local]", unix.SIGTERM)
			}
			c.Sentinels[0].Resume()

			c.writer.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
			c.AwaitRoute(waitTimeout, c.master)
			c.writer.WantAll(t, c.master.SQL())
			if err := <-result; err == nil {
				t.Error("the command was acknowledged without a standby")
			}
		})
	}
}

func TestMaintenanceThatLocksNoCatalogWaitsForTheStandby(t *testing.T) {
	t.Parallel()
	c := startSyncCluster(t, nil)
	c.master.SQL().Query("create table vacuumed (n int)")
	result := c.startWithoutSyncStandby(t, "vacuum full vacuumed")

	time.Sleep(8 * time.Second) // the duration of the fault: more than twice silenceTimeout
	c.Sentinels[0].Resume()
	if err := <-result; err != nil {
		t.Errorf("the command failed: %v", err)
	}
}
