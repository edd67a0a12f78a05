package sentinel

import (
	"context"
	"slices"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/lifeline"
	"stolon/internal/sentinel/detector"
	"stolon/internal/store"
)

// lifelines holds connections to the lifelines of all proxies, of the other sentinels, and of the keepers' containers.
// Followers hold them too, because the next leader must know which processes have died together with the previous one.
type lifelines struct {
	holder *lifeline.Holder
	self   string // UID of this sentinel
	host   string // see lifeline.Host

	// containers has the keeper of each container, by the UID of the container's lifeline.
	containers map[string]string
	// unreachable has the processes that have no lifeline, or one that can't be reached from this host.
	unreachable []string
}

// update connects to the lifelines of the processes in st, and drops all others.
func (l *lifelines) update(st *store.State) {
	l.containers = map[string]string{}
	l.unreachable = nil
	addresses := map[string]string{}
	add := func(uid string, line *cluster.Lifeline, program cluster.Program) {
		switch {
		case lifeline.Reachable(line, l.host):
			addresses[uid] = line.Address
		case program.Version != "": // 0.17 has no lifelines
			l.unreachable = append(l.unreachable, uid)
		}
	}

	for uid, info := range st.Proxies {
		add(uid, info.Lifeline, info.Program)
	}
	for uid, info := range st.Sentinels {
		if uid != l.self {
			add(uid, info.Lifeline, info.Program)
		}
	}
	for uid, info := range st.Keepers {
		if info.Lifeline != nil { // only PID 1 of a container has one
			l.containers[info.BootUUID] = uid
			add(info.BootUUID, info.Lifeline, info.Program)
		}
	}
	l.holder.Hold(addresses)
}

// unheld returns the sorted UIDs of the processes to which no lifeline is held. Their exit would be detected late.
func (l *lifelines) unheld() []string {
	uids := slices.Concat(l.unreachable, l.holder.Unconnected())
	for i, uid := range uids {
		if keeper := l.containers[uid]; keeper != "" {
			uids[i] = keeper
		}
	}
	slices.Sort(uids)
	return slices.Compact(uids)
}

// handleLifeline records a change of a lifeline. If a sentinel has exited, its session is ended so that another one can
// lead at once. A false positive does no harm, because each write of a leader requires that it still leads
// (doc/protocol.md S15).
func (s *Sentinel) handleLifeline(ctx context.Context, e lifeline.Event) {
	if !s.lifelines.holder.Holds(e.UID) {
		return // it was dropped in the meantime, and may have been a container's
	}
	s.reconcileAt = min(s.reconcileAt, s.opts.Clock())

	if keeper := s.lifelines.containers[e.UID]; keeper != "" {
		s.recordContainer(keeper, e)
		return
	}
	if e.State != lifeline.Exited {
		return
	}

	if isProxy := s.evidence.RecordExit(e.UID); isProxy {
		s.log.Info("proxy has exited", zap.String("proxy", e.UID))
		return
	}

	s.log.Info("sentinel has exited", zap.String("sentinel", e.UID))
	_, err := s.call(ctx, func(ctx context.Context) error { return s.opts.Store.DeposeSentinel(ctx, e.UID) })
	if err != nil {
		s.reporter.storeError("end the session of a sentinel that has exited", err)
	}
}

// recordContainer records the state of a keeper's container.
func (s *Sentinel) recordContainer(keeper string, e lifeline.Event) {
	state := detector.ContainerRunning
	switch e.State {
	case lifeline.Closed:
		state = detector.ContainerSuspected
	case lifeline.Exited:
		state = detector.ContainerEnded
		s.log.Info("the container of a keeper has ended", zap.String("keeper", keeper))
	}
	s.evidence.RecordContainer(keeper, e.UID, state, s.opts.Clock())
}
