package reconcile

import (
	"errors"
	"fmt"
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

// Steps with which two sites swap their roles (protocol.md W5, W6).
type (
	// DisconnectExternal terminates the WAL senders of other clusters while the proxies drain for a demotion. Their
	// sessions are never idle, so the drain would last until its timeout. They get the rest of the WAL later.
	DisconnectExternal struct {
		Reason
		Attempt string
		PIDs    []int
	}

	// VerifyToken executes a cluster.OpVerifyToken.
	VerifyToken struct {
		Reason
		Operation cluster.Operation
		Conninfo  string // of the other site
	}
)

// ExternalDisconnected means that a DisconnectExternal has been attempted.
func ExternalDisconnected(attempt string) Result {
	return func(s *State) { s.DisconnectedAttempt = attempt }
}

// TokenJudged is the outcome of a VerifyToken.
func TokenJudged(op cluster.Operation, result cluster.Result) Result {
	return func(s *State) { s.Results = s.Results.With(op, result) }
}

func disconnectExternal(in Input, sw *cluster.Switchover) Step {
	step := DisconnectExternal{Reason: Because("demotion"), Attempt: sw.Attempt}
	for _, sender := range in.Observed.Standbys {
		if !isMember(in.Data, sender) && sender.State == "streaming" {
			step.PIDs = append(step.PIDs, sender.PID)
		}
	}
	return step
}

// OtherSiteLags reports whether other clusters stream from the primary, and none has replayed up to the position. The
// replay of the site that is to take over may be paused, delayed or blocked. After a demotion, no site would accept
// writes until that replay has caught up.
func OtherSiteLags(cd *cluster.ClusterData, senders []postgresql.ReplicationRow, position wal.LSN) bool {
	var replayed wal.LSN // stays 0 for a client such as pg_receivewal
	for _, sender := range senders {
		if !isMember(cd, sender) {
			replayed = max(replayed, sender.Replay)
		}
	}
	return replayed != 0 && replayed < position
}

// isMember reports whether a WAL sender serves a DB of this cluster.
func isMember(cd *cluster.ClusterData, sender postgresql.ReplicationRow) bool {
	uid, _ := conf.DBUID(sender.ApplicationName)
	return cd.DBs[uid] != nil
}

// verifyToken returns the step for a pending cluster.OpVerifyToken on the master of a standby cluster, or nil.
func verifyToken(in Input, db *cluster.DB) Step {
	op, pending := in.PendingOperation(cluster.OpVerifyToken)
	if !pending || op.Args.Token == nil || !conf.FollowsExternal(db) {
		return nil
	}
	return VerifyToken{Because("an operator requested a promotion"), op, db.Spec.FollowConfig.StandbySettings.Conninfo()}
}

// EndsAtToken reports whether the data is still that of a primary which was shut down for the last demotion. Only
// such data of a primary may become a standby's without a resync.
func (in Input) EndsAtToken() bool {
	demotion, dir := in.Data.Cluster.Status.Demotion, in.Observed
	if demotion == nil || dir.Running || dir.State != postgresql.ShutDown {
		return false
	}
	token := demotion.Token
	return dir.SystemID == token.SystemID && dir.CheckpointTimeline == token.Timeline && dir.Checkpoint == token.Position
}

// JudgeReplay returns OperationSucceeded if the WAL of the standby cluster ends with the token's record, and
// OperationStarted if it may still get there. record is what its master has at the token's timeline and position.
func JudgeReplay(in Input, token cluster.Token, record wal.Record) cluster.Result {
	own := in.Observed
	members := slices.DeleteFunc(slices.Clone(own.Standbys), func(s postgresql.ReplicationRow) bool {
		return !isMember(in.Data, s)
	})
	hasRecord := func(s postgresql.ReplicationRow) bool { return s.Flush >= record.End }

	switch {
	case own.SystemID != token.SystemID:
		return Judged(cluster.OperationFailed, "the token is of system %s, this cluster of %s", token.SystemID, own.SystemID)
	case own.TimelineID > token.Timeline:
		return Judged(cluster.OperationFailed, "this cluster is on timeline %d, past the token's", own.TimelineID)
	case own.TimelineID < token.Timeline || own.Replayed <= token.Position:
		return Judged(cluster.OperationStarted, "this cluster has replayed only up to %s on timeline %d",
			own.Replayed, own.TimelineID)
	case record.End == 0 || record.Checksum != token.Checksum:
		return Judged(cluster.OperationFailed, "this cluster has other WAL at %s than the token names", token.Position)
	case own.Replayed > record.End:
		return Judged(cluster.OperationFailed, "this cluster has WAL after the token's, up to %s", own.Replayed)
	case len(members) > 0 && !slices.ContainsFunc(members, hasRecord):
		// If this master fails during its promotion, one of its standbys is elected, and needs the last record too.
		return Judged(cluster.OperationStarted, "no standby of this cluster has received the last WAL")
	}
	return cluster.Result{State: cluster.OperationSucceeded}
}

// JudgeUpstream returns replay, the result of JudgeReplay, if the other site is still demoted with the token. other is
// that site's answer, and err the reason why there is none.
func JudgeUpstream(
	replay cluster.Result, token cluster.Token, other postgresql.UpstreamState, err error,
) cluster.Result {
	if err != nil {
		result := Judged(cluster.OperationStarted, "the other site doesn't confirm the token: %v", err)
		result.Unconfirmed = true
		result.CommitsAtRisk = "any commits that the other site has made since its demotion"
		if replay.State != cluster.OperationSucceeded {
			result.CommitsAtRisk += ", and perhaps earlier ones: " + replay.Reason
		}
		return result
	}

	isStillDemoted := !other.Primary && other.Timeline == token.Timeline && other.Token == token.String()
	if !isStillDemoted {
		return Judged(cluster.OperationFailed, "the other site is not demoted with this token, and may accept writes")
	}
	return replay
}

// Judged returns a result with a reason.
func Judged(state cluster.OperationState, format string, args ...any) cluster.Result {
	return cluster.Result{State: state, Reason: fmt.Sprintf(format, args...)}
}

// CheckOtherSite returns an error unless the site that is to take over is a standby of the primary own, and no
// member of the cluster cd (protocol.md W5). other is that site's answer, and err the reason why there is none.
func CheckOtherSite(
	cd *cluster.ClusterData, own postgresql.Observation, other postgresql.UpstreamState, err error,
) error {
	uid, _ := conf.DBUID(other.Slot)
	member := cd.DBs[uid]

	switch {
	case err != nil:
		return fmt.Errorf("connect to the other site (primaryConninfo): %w", err)
	case other.Primary:
		return errors.New("primaryConninfo leads to a primary; it must lead to a standby of this cluster")
	case other.SystemID != own.SystemID || other.Timeline > own.TimelineID:
		return fmt.Errorf("primaryConninfo leads to system %s on timeline %d, which is not a standby of this cluster",
			other.SystemID, other.Timeline)
	case member != nil:
		return fmt.Errorf("primaryConninfo leads to keeper %s of this cluster; it must lead to the other site's proxies",
			member.Spec.KeeperUID)
	}
	return nil
}
