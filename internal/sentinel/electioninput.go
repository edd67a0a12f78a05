package sentinel

import (
	"encoding/json"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/log"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

// maxStoredInput limits the input that is written with an election, in bytes of JSON. Clients wait while the input is
// redacted and compressed, and it must not make the transaction exceed the store's limit, which is 512 KiB with Consul.
const maxStoredInput = 128 << 10

// electionInput returns the arguments of plan.Next without secrets, or nil if d elects no master.
func (s *Sentinel) electionInput(in plan.Input, d plan.Decision) *store.ElectionInput {
	if !slices.ContainsFunc(d.Events, func(e event.Event) bool { return e.Code == event.MasterElected }) {
		return nil
	}

	kind := store.FailoverElection
	if sw := d.Records.Switchover; sw != nil && sw.Purpose != cluster.ForFailover {
		kind = store.SwitchoverElection
	}

	encoded := s.encodeInput(in)
	if len(encoded) > maxStoredInput {
		notice := fmt.Sprintf("the input has %d bytes, more than %d; a sentinel with --log-level debug logs it",
			len(encoded), maxStoredInput)
		encoded = store.Encode(map[string]string{"omitted": notice})
	}
	return &store.ElectionInput{Kind: kind, JSON: redact(encoded)}
}

// logElectionInput logs the arguments of plan.Next at debug level, whatever their size.
func (s *Sentinel) logElectionInput(in plan.Input) {
	if entry := s.log.Check(zap.DebugLevel, "input of the election"); entry != nil {
		entry.Write(zap.Reflect("election", redact(s.encodeInput(in))))
	}
}

// encodeInput returns the arguments of plan.Next as JSON, with secrets.
func (s *Sentinel) encodeInput(in plan.Input) []byte {
	return store.Encode(map[string]any{"input": in, "evidence": s.evidence})
}

// redact returns JSON without its secrets.
func redact(encoded []byte) json.RawMessage {
	redactor := log.Redactor{KeepSingleWords: true}
	return redactor.JSON(encoded)
}
