package health

import (
	"context"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/store"
)

const (
	blockedPollInterval = time.Second
	// blockedPolls is how many consecutive polls must find a daemon blocked before that is published.
	blockedPolls = 5
)

// SetUID records the daemon's UID for PublishBlocked.
func (h *Health) SetUID(uid string) {
	if h == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.uid = uid
}

// SetBlocked records why the loop runs without doing its work, or nil if it works.
func (l *Loop) SetBlocked(why error) {
	if l == nil {
		return
	}
	l.health.mu.Lock()
	defer l.health.mu.Unlock()
	l.blocked = why
}

// blocked returns the daemon's UID, and why the daemon can't work or "".
func (h *Health) blocked() (uid, why string) {
	var reasons []string
	for _, name := range h.Stalled() {
		reasons = append(reasons, "its "+name+" loop hangs")
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	for _, l := range h.loops {
		if l.blocked != nil {
			reasons = append(reasons, strings.ReplaceAll(l.blocked.Error(), "\n", ": "))
		}
	}
	return h.uid, strings.Join(reasons, "; ")
}

// PublishBlocked keeps a record in the store for as long as a loop is blocked or has stalled, until ctx ends. The
// record has its own key and session, so it renews and confirms nothing (protocol.md F4). Errors are not logged,
// because the loops report an unreachable store.
func (h *Health) PublishBlocked(ctx context.Context, client *store.Client, component string) {
	record := client.NewHeartbeat()
	withdraw := func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), blockedPollInterval)
		defer cancel()
		_ = record.Revoke(ctx) // otherwise it expires
		record = client.NewHeartbeat()
	}
	defer withdraw()

	for polls := 1; mono.Sleep(ctx, blockedPollInterval); polls++ {
		if _, why := h.blocked(); why == "" {
			polls = 0
			withdraw()
			continue
		}
		if polls%blockedPolls != 0 || record.Renew(ctx, cluster.MinInfoTTL) != nil {
			continue
		}
		if uid, why := h.blocked(); why != "" { // the renewal may have waited for the end of a store outage
			_ = record.PublishBlocked(ctx, component, uid, why)
		}
	}
}
