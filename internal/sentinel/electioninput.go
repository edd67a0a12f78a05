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

// electionInput returns the arguments of plan.Next as JSON with secrets, or nil if d elects no master.
func (s *Sentinel) electionInput(in plan.Input, d plan.Decision) []byte {
	if !slices.ContainsFunc(d.Events, func(e event.Event) bool { return e.Code == event.MasterElected }) {
		return nil
	}
	return store.Encode(map[string]any{"input": in, "evidence": s.evidence})
}

// storedElectionInput returns what is written with the election d: its input without secrets, or a notice if that
// exceeds maxStoredInput.
func storedElectionInput(input []byte, d plan.Decision) *store.ElectionInput {
	kind := store.FailoverElection
	if sw := d.Records.Switchover; sw != nil && sw.Purpose != cluster.ForFailover {
		kind = store.SwitchoverElection
	}

	if len(input) > maxStoredInput {
		notice := fmt.Sprintf("the input has %d bytes, more than %d; a sentinel with --log-level debug logs it",
			len(input), maxStoredInput)
		input = store.Encode(map[string]string{"omitted": notice})
	}
	return &store.ElectionInput{Kind: kind, JSON: redact(input)}
}

// logElectionInput logs the input without secrets at debug level, whatever its size.
func (s *Sentinel) logElectionInput(input []byte) {
	if entry := s.log.Check(zap.DebugLevel, "input of the election"); entry != nil {
		entry.Write(zap.Reflect("election", redact(input)))
	}
}

// redact returns JSON without its secrets.
func redact(encoded []byte) json.RawMessage {
	redactor := log.Redactor{KeepSingleWords: true}
	return redactor.JSON(encoded)
}
