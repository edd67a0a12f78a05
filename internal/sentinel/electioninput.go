package sentinel

import (
	"context"
	"encoding/json"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

// electionInput is everything on which an election was decided: the arguments of plan.Next, for a bug report. It has
// tens of kilobytes, so it is logged only at debug level. The store keeps the last one of each kind.
type electionInput struct {
	kind    store.ElectionKind
	at      mono.Time
	encoded []byte // JSON, with secrets
}

// redacted returns the JSON without secrets.
func (e *electionInput) redacted() json.RawMessage {
	redactor := log.Redactor{KeepSingleWords: true}
	return redactor.JSON(e.encoded)
}

// recordElectionInput keeps the input of a decision that has elected a master for saveElectionInput.
func (s *Sentinel) recordElectionInput(in plan.Input, d plan.Decision) {
	e := &electionInput{
		kind:    store.FailoverElection,
		at:      in.Now,
		encoded: store.Encode(map[string]any{"input": in, "evidence": s.evidence}),
	}
	if sw := d.Records.Switchover; sw != nil && sw.Purpose != cluster.ForFailover {
		e.kind = store.SwitchoverElection
	}
	s.unsavedElection = e

	if entry := s.log.Check(zap.DebugLevel, "input of the election"); entry != nil {
		entry.Write(zap.Reflect("election", e.redacted()))
	}
}

// saveElectionInput writes the input of the last election to the store, unless that has been done. Clients wait for the
// decisions that follow an election, so the write is postponed until clients are routed, but at most for a
// sleepInterval.
func (s *Sentinel) saveElectionInput(ctx context.Context, st *store.State) {
	e := s.unsavedElection
	if e == nil || (st.Data.IsFenced() && s.opts.Clock.Since(e.at) < s.settings.SleepInterval.Duration) {
		return
	}

	document := e.redacted()
	ctx, cancel := context.WithTimeout(ctx, historyTimeout+s.evidence.Store.Delay(1))
	defer cancel()
	if err := s.session.candidate.SaveElectionInput(ctx, e.kind, document); err != nil {
		s.log.Debug("cannot save the input of the election", zap.Error(err))
		return
	}
	s.unsavedElection = nil
}
