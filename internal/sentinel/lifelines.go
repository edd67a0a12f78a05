package sentinel

import (
	"context"
	"slices"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/lifeline"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

// updateLifelines connects to the lifelines of all proxies, of the other sentinels, and of the
// containers of keepers. Sentinels that don't lead do this too, because the next leader must know
// which processes died together with the last one.
func (s *Sentinel) updateLifelines(st *store.State) {
	addresses := map[string]string{}
	s.unreachable, s.containers = nil, map[string]string{}
	add := func(uid string, l *cluster.Lifeline, p cluster.Program) {
		switch {
		case lifeline.Reachable(l, s.opts.Host):
			addresses[uid] = l.Address
		case p.Version != "": // 0.17 has no lifelines
			s.unreachable = append(s.unreachable, uid)
		}
	}
	for uid, info := range st.Proxies {
		add(uid, info.Lifeline, info.Program)
	}
	for uid, info := range st.Sentinels {
		if uid != s.opts.UID {
			add(uid, info.Lifeline, info.Program)
		}
	}
	for uid, info := range st.Keepers {
		if info.Lifeline == nil {
			continue // it is not the first process of a container
		}
		s.containers[info.BootUUID] = uid
		add(info.BootUUID, info.Lifeline, info.Program)
	}
	s.lifelines.Hold(addresses)
}

// unheldLifelines returns the processes without a lifeline to this sentinel, sorted. It would
// notice their death late.
func (s *Sentinel) unheldLifelines() []string {
	out := slices.Concat(s.unreachable, s.lifelines.Unconnected())
	for i, uid := range out {
		if keeper := s.containers[uid]; keeper != "" {
			out[i] = keeper
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// noteLifeline records what the end of a lifeline has shown. If a sentinel has exited, its lease is
// revoked, so that another sentinel can lead at once. A wrong conclusion does no harm, because each
// write of a leader succeeds only if it still leads (doc/protocol.md S15).
func (s *Sentinel) noteLifeline(ctx context.Context, n lifeline.Event) {
	if !s.lifelines.Holds(n.UID) {
		return // it was on its way when the lifeline was dropped, and containers may not have it any more
	}
	s.passAt = min(s.passAt, s.opts.Clock())
	if keeper := s.containers[n.UID]; keeper != "" {
		s.noteContainer(keeper, n)
		return
	}
	if n.State != lifeline.Exited {
		return
	}
	var proxy bool
	s.mem, proxy = plan.Exited(s.mem, n.UID)
	if proxy {
		s.log.Info("proxy has exited", zap.String("proxy", n.UID))
		return
	}
	s.log.Info("sentinel has exited", zap.String("sentinel", n.UID))
	sent := s.opts.Clock()
	err := s.writes.Do(ctx, s.interval(), func(ctx context.Context) error {
		return s.opts.Store.Depose(ctx, s.opts.Store.ElectionKey(), n.UID)
	})
	s.noteCallTime(sent)
	if err != nil {
		s.logStoreError("end the session of a sentinel that has exited", err)
	}
}

// noteContainer records what has become of the container of a keeper.
func (s *Sentinel) noteContainer(keeper string, n lifeline.Event) {
	state := plan.ContainerRuns
	switch n.State {
	case lifeline.Closed:
		state = plan.ContainerSuspected
	case lifeline.Exited:
		state = plan.ContainerEnded
		s.log.Info("the container of a keeper has ended", zap.String("keeper", keeper))
	}
	s.mem = plan.ContainerIs(s.mem, keeper, n.UID, state, s.opts.Clock())
}
