//go:build integration

package compose

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"stolon/tests/lib/harness"
)

// TestMeasureWritePauses measures, for each fault of the example, the longest time without an
// acknowledged row under continuous writes, $TIMES times for each fault. $FAULTS selects faults. With
// -v it also logs the events in between.
func TestMeasureWritePauses(t *testing.T) {
	times, _ := strconv.Atoi(os.Getenv("TIMES"))
	if times == 0 {
		// Manual: it only measures.
		t.Skip("TIMES is not set")
	}
	e := start(t)
	w := harness.StartWriter(e.proxies...)
	for _, fault := range []struct {
		name string
		do   func(master string)
	}{
		{"crash", func(master string) {
			e.docker("exec", master, "sh", "-c",
				"kill -9 $(cat /proc/1/task/*/children) $(head -n 1 /stolon-data/postgres/postmaster.pid)")
		}},
		{"kill", func(master string) { e.docker("kill", master) }},
		{"stop", func(master string) { e.docker("stop", "-t", "120", master) }},
		{"switchover", func(string) { e.ctl("switchover", "--yes") }},
		{"pause", func(string) { e.run("pause-master") }},
		{"cut", func(string) { e.run("cut-master") }},
	} {
		if chosen := os.Getenv("FAULTS"); chosen != "" && !slices.Contains(strings.Fields(chosen), fault.name) {
			continue
		}
		var gaps []time.Duration
		for range times {
			e.awaitStandbys()
			w.AwaitRows(t, waitTimeout, 200)
			master, began := e.master(), time.Now()
			fault.do(master)
			w.AwaitRowsSince(t, waitTimeout, time.Now(), 50)
			gaps = append(gaps, w.Gap(began).Round(time.Millisecond))
			t.Logf("%s at %s: %s\n%s", fault.name, began.UTC().Format("05.000"), gaps[len(gaps)-1],
				e.ctl("history", "--last", "12"))
			e.docker("start", master)
		}
		t.Logf("%s: median %s, longest %s", fault.name, harness.Median(gaps), slices.Max(gaps))
	}
	w.WantAll(t, e.proxies[0])
}
