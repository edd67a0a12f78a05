package harness

import (
	"regexp"
	"strings"
	"testing"
	"time"
)

// AwaitHistory waits until the output of "stolonctl history" contains text, ignoring line breaks. It
// returns what follows the text.
func (c *Cluster) AwaitHistory(timeout time.Duration, text string) (rest string) {
	c.t.Helper()
	Await(c.t, timeout, "the history has "+text, func() (history string, found bool) {
		history = c.Ctl("history", "--last", "0")
		_, rest, found = strings.Cut(strings.Join(strings.Fields(history), " "), text)
		return history, found
	})
	return rest
}

// outagePattern matches the duration of the outage in an explanation: one value, or a range.
var outagePattern = regexp.MustCompile(
	`in total, clients (?:had no master|could not commit) for (\S+?)(?: to (\S+?),| What may be lost:)`,
)

// synchronizationPattern matches the last phase of an outage with synchronous replication.
var synchronizationPattern = regexp.MustCompile(`(\d\S*) until its synchronous standbys confirmed commits`)

// observationDelay is how long the keeper and the sentinel may take to record that commits are acknowledged.
const observationDelay = 5 * time.Second

// reconnectMargin is how much longer than reported clients may take to reconnect on a loaded machine.
const reconnectMargin = 5 * time.Second

// WantExplained checks "stolonctl history --explain 1" against the failover that w observed after
// since: from old to now, for the reason why. The text must also contain parts. It stops w, to
// determine which rows were lost.
func (c *Cluster) WantExplained(
	t testing.TB,
	w *Writer,
	since time.Time,
	old, now *Keeper,
	why string,
	parts ...string,
) {
	t.Helper()
	gap := w.Gap(since)
	w.Stop()
	lost := w.Lost(now.SQL())
	var text string
	Await(t, reconnectMargin, "the history has the end of the outage", func() (string, bool) {
		text = c.Ctl("history", "--explain", "1")
		return text, !strings.Contains(text, "commits wait for a synchronous standby")
	})
	t.Logf("%s without an acknowledgement, %d of %d rows lost, explained as:\n%s", gap.Round(time.Millisecond),
		len(lost), w.Acked(), text)
	flat := strings.Join(strings.Fields(text), " ") // without the line breaks
	for _, part := range append(parts, now.UID+" took over from "+old.UID, "Reason: "+why) {
		if !strings.Contains(flat, part) {
			t.Errorf("the explanation doesn't say %q", part)
		}
	}
	found := outagePattern.FindStringSubmatch(flat)
	if found == nil {
		t.Error("the explanation doesn't say for how long clients had no master")
		return
	}
	least, err := time.ParseDuration(found[1])
	most := least
	if err == nil && found[2] != "" {
		most, err = time.ParseDuration(found[2])
	}
	if phase := synchronizationPattern.FindStringSubmatch(flat); err == nil && phase != nil {
		// Clients get acknowledgements before the keeper samples them and the sentinel records them.
		var synchronization time.Duration
		synchronization, err = time.ParseDuration(phase[1])
		least -= min(synchronization, observationDelay)
	}
	if err != nil || gap < least-time.Second || gap > most+reconnectMargin {
		t.Errorf("clients had no master for %s, and the explanation says %q (%v)", gap, found[0], err)
	}
	if _, loss, _ := strings.Cut(
		flat,
		"What may be lost: ",
	); len(lost) > 0 &&
		(strings.HasPrefix(loss, "Nothing") || strings.HasPrefix(loss, "No ")) {
		t.Errorf("%d rows are lost, and the explanation says: %s", len(lost), loss)
	}
}
