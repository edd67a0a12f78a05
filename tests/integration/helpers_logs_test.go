//go:build integration

package integration

import (
	"slices"
	"strings"
	"testing"

	"stolon/tests/lib/harness"
)

// defaultLog returns the lines that the cluster's daemons log at the default level, and that contain all the texts.
func defaultLog(c *harness.Cluster, texts ...string) (lines []string) {
	var all strings.Builder
	for _, k := range c.Keepers {
		all.WriteString(k.Log())
	}
	for _, s := range c.Sentinels {
		all.WriteString(s.Log())
	}
	for _, p := range c.Proxies {
		all.WriteString(p.Log())
	}

	for line := range strings.Lines(all.String()) {
		matches := strings.Contains(line, ".go:") && !strings.Contains(line, "\tDEBUG\t")
		if matches { // the name of the source file is no part of the message
			_, line, _ = strings.Cut(line, ".go:")
		}
		for _, text := range texts {
			matches = matches && strings.Contains(line, text)
		}
		if matches {
			lines = append(lines, line)
		}
	}
	return lines
}

func wantLogged(t *testing.T, c *harness.Cluster, texts ...string) {
	t.Helper()
	if len(defaultLog(c, texts...)) == 0 {
		t.Errorf("no daemon has logged a line with %q", texts)
	}
}

// wantLoggedAs checks that the daemons have logged an operation that stops the master by its name, such as
// "a demotion", and not as a switchover.
func wantLoggedAs(t *testing.T, c *harness.Cluster, operation string) {
	t.Helper()
	wantLogged(t, c, "clients disconnected for "+operation, "requested by")
	wantLogged(t, c, "closing connections to master", "is stopped for "+operation)
	wantLogged(t, c, "stopping postgres for "+operation)
	isElectionInput := func(line string) bool { return strings.Contains(line, "input of the election") }
	if lines := slices.DeleteFunc(defaultLog(c, "switchover"), isElectionInput); len(lines) > 0 {
		t.Errorf("%s is logged as a switchover: %q", operation, lines)
	}
}

// wantFailoverLogged checks that the logs explain a failover in the terms of "stolonctl status", and have the input of
// its election.
func wantFailoverLogged(t *testing.T, c *harness.Cluster, from, to *harness.Keeper) {
	t.Helper()
	wantLogged(t, c, "closing connections to master", "the master on keeper "+from.UID+" has failed: ")
	for _, message := range []string{"proxying to master address", "our db requested role is standby"} {
		wantLogged(t, c, message, `"keeper": "`+to.UID+`"`)
	}
	wantLogged(t, c, "input of the election", `"evidence":`)
}
