package sentinel

import (
	"slices"

	"go.uber.org/zap"

	"stolon/internal/event"
	"stolon/internal/log"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

// logElectionInput logs the arguments of plan.Next without secrets, for a bug report, if d has elected a master. It
// must be called only after d is written, so that clients don't wait for the encoding.
func (s *Sentinel) logElectionInput(in plan.Input, d plan.Decision) {
	if !slices.ContainsFunc(d.Events, func(e event.Event) bool { return e.Code == event.MasterElected }) {
		return
	}

	input := store.Encode(map[string]any{"input": in, "evidence": s.evidence})
	redactor := log.Redactor{KeepSingleWords: true}
	s.log.Info("input of the election", zap.Reflect("election", redactor.JSON(input)))
}
