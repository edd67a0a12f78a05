package ctl

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/report"
	"stolon/internal/store"
)

const (
	// redrawEvery is how often the screen is updated if nothing changes in the store.
	redrawEvery = time.Second
	// settle is how long to wait for further changes that belong together.
	settle = 20 * time.Millisecond
	// mostSteps is the number of events shown below the table.
	mostSteps = 10
	clear     = "\x1b[H\x1b[J"
)

// watchStatus shows the cluster until a signal comes: on a terminal in place, and
// elsewhere again whenever a process has another state than before.
func (c *ctl) watchStatus(st *store.Client, format string) error {
	ctx, restore := c.signals()
	defer restore()
	_, terminal := c.screen()
	watching, end := context.WithCancel(ctx)
	defer end()
	changes := st.Watch(watching, st.Base())
	var mirror store.Mirror
	var last string
	writes := writeTimes{last: time.Now()}
	now, err := c.look(st)
	if err != nil && now.State == nil {
		return err // the store doesn't answer; later outages are shown instead
	}
	writes.last = writes.last.Add(-now.quiet)
	var happened steps
	var picture string // the last output, only for a terminal
	var pictured time.Time
	tick := time.NewTicker(redrawEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case ch, ok := <-changes:
			if !ok {
				return nil
			}
			mirror.Apply(ch)
			if terminal && !drain(changes, &mirror) {
				return nil
			}
		case <-tick.C:
		}
		if !mirror.Synced() {
			continue
		}
		snap := mirror.Snapshot()
		out, now, err := c.frame(ctx, st, snap, writes.noteWrite(lastWrite(snap)), format)
		if err == nil && writes.unanswered {
			writes.back = time.Now()
			out, now, err = c.frame(ctx, st, snap, writes.noteWrite(lastWrite(snap)), format)
		}
		if ctx.Err() != nil {
			return nil
		}
		writes.unanswered = err != nil
		writes.full = slices.ContainsFunc(now.Problems, func(p report.Problem) bool { return p.Code == report.NoWrites })
		switch {
		case err != nil && !terminal && figures.ReplaceAllString(err.Error(), "") == last:
		case err != nil && !terminal:
			fmt.Fprintln(c.stderr, err)
			last = figures.ReplaceAllString(err.Error(), "")
		case err != nil:
			fmt.Fprint(c.stdout, clear, err, "\n")
			if picture != "" {
				fmt.Fprintf(c.stdout, "\nState at %s:\n\n%s", pictured.Format(time.TimeOnly), picture)
			}
		case terminal:
			happened.note(now)
			picture, pictured = out, c.now()
			fmt.Fprint(c.stdout, clear, out, happened.text(format, c.style()))
		case signature(now) != last:
			fmt.Fprint(c.stdout, out, "\n")
			last = signature(now)
		}
	}
}

// writeTimes records whether the store has accepted writes.
type writeTimes struct {
	revision int64 // of the newest write
	last     time.Time
	// The state at the last look: the store didn't answer, or accepted no writes.
	unanswered, full bool
	back             time.Time // the end of the last such state; zero if there was none
}

// noteWrite records the revision of the newest write, and returns the input for a report.
func (w *writeTimes) noteWrite(revision int64) report.In {
	if revision != w.revision {
		if w.revision != 0 {
			w.last = time.Now()
		}
		if w.full {
			w.back = time.Now()
		}
		w.revision = revision
	}
	in := report.In{Quiet: time.Since(w.last)}
	if !w.back.IsZero() {
		in.Back = max(1, time.Since(w.back))
	}
	return in
}

// drain applies the changes that follow within a moment. It reports false if the watch has ended.
func drain(changes <-chan store.Change, mirror *store.Mirror) bool {
	end := time.After(settle)
	for {
		select {
		case ch, ok := <-changes:
			if !ok {
				return false
			}
			mirror.Apply(ch)
		case <-end:
			return true
		}
	}
}

// frame returns the output for a snapshot, and its report.
func (c *ctl) frame(ctx context.Context, st *store.Client, snap store.Snapshot, seen report.In, format string) (string, report.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, 4*c.StoreTimeout)
	defer cancel()
	p, err := c.lookAt(ctx, st, snap, seen)
	if err != nil {
		return "", report.Report{}, err
	}
	out, err := c.show(p, format)
	return out, p.Report, err
}

// steps are the states that the cluster has had since this command was started: those of a
// failover pass too fast to be read in place.
type steps struct {
	last string
	all  []report.Report
}

// figures matches numbers, such as local ports, by which equal errors may differ.
var figures = regexp.MustCompile(`\d+`)

// seconds matches the durations in a summary, which change all the time.
var seconds = regexp.MustCompile(`\d+[smhd]\b`)

func (s *steps) note(r report.Report) {
	if what := string(r.Condition) + seconds.ReplaceAllString(r.Summary, ""); what != s.last {
		s.last = what
		s.all = append(s.all, r)
		s.all = s.all[max(0, len(s.all)-mostSteps):]
	}
}

func (s *steps) text(format string, style report.Style) string {
	if format != "table" || len(s.all) < 2 {
		return ""
	}
	var b strings.Builder
	b.WriteString("\nLast changes:\n")
	for _, r := range s.all {
		head := fmt.Sprintf("%s  %-11s  ", r.Time.Local().Format("15:04:05.000"), r.Condition)
		b.WriteString(head + report.Paragraph(cluster.Printable(r.Summary), style, strings.Repeat(" ", len(head)))[len(head):])
	}
	return b.String()
}

// signature returns the parts of a report that change only with an event.
func signature(r report.Report) string {
	parts := []string{string(r.Condition), r.Master, r.Failover.Successor}
	for _, k := range r.Keepers {
		parts = append(parts, k.UID, string(k.Role), string(k.State), string(k.Sync))
	}
	for _, s := range r.Sentinels {
		parts = append(parts, s.UID, string(s.State))
	}
	for _, p := range r.Proxies {
		parts = append(parts, p.UID, string(p.State), fmt.Sprint(p.Generation))
	}
	for _, p := range r.Problems {
		parts = append(parts, string(p.Code))
	}
	return strings.Join(parts, "\x00")
}
