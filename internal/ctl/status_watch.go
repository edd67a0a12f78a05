package ctl

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/status"
	"stolon/internal/status/live"
	"stolon/internal/store"
)

const (
	// redrawInterval is how often the status is computed if nothing changes in the store.
	redrawInterval = time.Second
	// debounceInterval is how long a terminal waits for further changes that belong together.
	debounceInterval = 20 * time.Millisecond
	// maxTransitions is the number of transitions shown below the table.
	maxTransitions = 10
	clearScreen    = "\x1b[H\x1b[J"
)

// A statusDisplay shows the consecutive results of "status --watch".
type statusDisplay interface {
	showStatus(text string, r status.Status)
	showError(err error)
}

// watchStatus shows the status until a signal arrives.
func watchStatus(e *env, format string) error {
	ctx, stop := e.Signals()
	defer stop()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	watcher := e.store.NewWatcher(ctx)
	if _, err := e.readState(); err != nil {
		return e.storeDownError(err) // later outages are displayed instead
	}

	var writes live.WriteTimer
	var display statusDisplay = &streamDisplay{env: e}
	if e.isTerminal() {
		display = &terminalDisplay{env: e, showTransitions: format == "table"}
	}
	ticker := time.NewTicker(redrawInterval)
	defer ticker.Stop()
	for awaitRedraw(ctx, watcher, ticker, e.isTerminal()) {
		st := watcher.State()
		if st == nil {
			continue
		}
		s, err := e.snapshotOf(ctx, st, writes.Observe(st))
		var text string
		if err == nil {
			text, err = renderStatus(s, format, e.style())
		}

		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			display.showError(err)
		default:
			display.showStatus(text, s.Status)
		}
	}
	return nil
}

// awaitRedraw waits for a change or a tick. It reports false if the watch has ended.
func awaitRedraw(ctx context.Context, watcher *store.Watcher, ticker *time.Ticker, debounce bool) bool {
	select {
	case <-ctx.Done():
		return false
	case <-ticker.C:
		return true
	case change, ok := <-watcher.Changes():
		if !ok {
			return false
		}
		watcher.Apply(change)
	}
	if debounce && mono.Sleep(ctx, debounceInterval) {
		watcher.Drain()
	}
	return true
}

// streamDisplay appends the status to a file or pipe whenever a process has changed its state.
type streamDisplay struct {
	env  *env
	last string // fingerprint of the last status or error
}

// numberPattern matches numbers, such as local ports, by which equal errors may differ.
var numberPattern = regexp.MustCompile(`\d+`)

func (d *streamDisplay) showStatus(text string, r status.Status) {
	if current := fingerprint(r); current != d.last {
		d.last = current
		d.env.printf("%s\n", text)
	}
}

func (d *streamDisplay) showError(err error) {
	if current := numberPattern.ReplaceAllString(err.Error(), ""); current != d.last {
		d.last = current
		d.env.notef("%v\n", err)
	}
}

// fingerprint returns the parts of a status that change only with an event, and not with time.
func fingerprint(r status.Status) string {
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

// terminalDisplay redraws the status in place.
type terminalDisplay struct {
	env             *env
	showTransitions bool
	transitions     transitionLog
	lastText        string
	lastTime        time.Time
}

func (d *terminalDisplay) showStatus(text string, r status.Status) {
	d.lastText, d.lastTime = text, d.env.Now()
	if d.showTransitions {
		d.transitions.record(r)
		text += d.transitions.text(d.env.style())
	}
	d.env.printf("%s%s", clearScreen, text)
}

func (d *terminalDisplay) showError(err error) {
	d.env.printf("%s%v\n", clearScreen, err)
	if d.lastText != "" {
		d.env.printf("\nState at %s:\n\n%s", d.lastTime.Format(time.TimeOnly), d.lastText)
	}
}

// transitionLog keeps the last states of the cluster, because the states of a failover are redrawn too fast to be read.
type transitionLog struct {
	last     string
	statuses []status.Status
}

func (l *transitionLog) record(r status.Status) {
	if current := string(r.Condition) + r.Summary; current != l.last {
		l.last = current
		l.statuses = append(l.statuses, r)
		l.statuses = l.statuses[max(0, len(l.statuses)-maxTransitions):]
	}
}

// text lists the recorded states. It returns "" until there has been a transition.
func (l *transitionLog) text(style status.Style) string {
	if len(l.statuses) < 2 {
		return ""
	}
	var b strings.Builder
	b.WriteString("\nLast changes:\n")
	for _, r := range l.statuses {
		prefix := fmt.Sprintf("%s  %-11s  ", r.Time.Local().Format("15:04:05.000"), r.Condition)
		indented := status.Paragraph(cluster.Printable(r.Summary), style, strings.Repeat(" ", len(prefix)))
		b.WriteString(prefix + indented[len(prefix):])
	}
	return b.String()
}
