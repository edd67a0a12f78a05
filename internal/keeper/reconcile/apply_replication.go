package reconcile

import "stolon/internal/cluster"

// LastWALAwaited means that the elected DB waits for the old master's last WAL.
type LastWALAwaited struct{ DB *cluster.DB }

func (r LastWALAwaited) applyTo(s *State) { s.Promotion.AwaitedLastWAL = r.DB.UID }

// CaughtUp means that the elected DB has fetched what WAL it could from its peers.
type CaughtUp struct{ DB *cluster.DB }

func (r CaughtUp) applyTo(s *State) { s.Promotion.CaughtUp = ElectionOf(r.DB) }

// ReplayTargetFound means that the end of the elected DB's WAL has been read.
type ReplayTargetFound ReplayTarget

func (r ReplayTargetFound) applyTo(s *State) { s.Promotion.Target = ReplayTarget(r) }

// ReplayEndedEarly means that the elected DB with that UID was stopped, because it can't reach its ReplayTarget.
type ReplayEndedEarly struct {
	DB     string
	Reason Reason
}

func (r ReplayEndedEarly) applyTo(s *State) {
	again := s.Promotion.EndedEarly == r.DB
	s.Promotion = PromotionProgress{EndedEarly: r.DB}
	if again {
		s.Promotion.Refused = &r.Reason
		s.StopCause = NotStopped // no start is due
		// The sentinel need not wait for further attempts (doc/protocol.md S13).
		s.StartFailures = StartFailures{Count: cluster.MaxStartFailures, LastError: r.Reason.String()}
	}
}

// TimelineRegistered means that the store lists the DB as a creator of the timeline.
type TimelineRegistered struct{ Timeline uint64 }

func (r TimelineRegistered) applyTo(s *State) { s.RegisteredTimeline = r.Timeline }

// RejoinFailed means that an attempt to reuse the local data for the DB with that UID has failed.
type RejoinFailed Rejoin

func (r RejoinFailed) applyTo(s *State) { s.Rejoin = Rejoin(r) }

// BaseBackupBegun means that a resync has resorted to a base backup.
type BaseBackupBegun struct{}

func (BaseBackupBegun) applyTo(s *State) {
	if s.Rejoin.Phase == RejoinFollowFailed {
		s.Rejoin = Rejoin{}
	}
}
