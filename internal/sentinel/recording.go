package sentinel

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/redact"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

// maxQueuedRecordings limits the recordings that wait for the end of a change of master.
const maxQueuedRecordings = 10

// queueRecording queues the recording of a decision that has fenced the proxies or elected a master. It is stored
// later, so that the failover doesn't wait for it.
func (s *Sentinel) queueRecording(r *plan.Recording, events []event.Event) {
	changesMaster := func(e event.Event) bool { return e.Code == event.MasterElected || e.Code.Fences() }
	if slices.ContainsFunc(events, changesMaster) {
		s.recordings = append(s.recordings, r)
		s.recordings = s.recordings[max(0, len(s.recordings)-maxQueuedRecordings):]
	}
}

// saveRecordings makes one attempt to store the queued recordings, once clients have a master again.
func (s *Sentinel) saveRecordings(ctx context.Context, st *store.State) {
	if len(s.recordings) == 0 || st.Data.IsFenced() {
		return
	}

	var decisions []cluster.RecordedDecision
	for _, r := range s.recordings {
		decisions = append(decisions, cluster.RecordedDecision{Time: r.Input.Wall, Recording: packRecording(r)})
	}
	s.recordings = nil

	err := s.session.candidate.AppendDecisions(ctx, decisions...)
	if err != nil {
		s.log.Info("cannot store the recorded decisions of the change of master", zap.Error(err))
	}
}

// packRecording returns the recording in its stored form, without secrets.
func packRecording(r *plan.Recording) []byte {
	redactor := redact.Redactor{KeepSingleWords: true}
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	if _, err := z.Write(redactor.JSON(store.Encode(r))); err != nil {
		panic("sentinel: compress: " + err.Error()) // writes to a buffer never fail
	}
	if err := z.Close(); err != nil {
		panic("sentinel: compress: " + err.Error())
	}
	return b.Bytes()
}

// RecordingJSON returns the JSON of a stored recording as it was written, possibly by another version.
func RecordingJSON(d cluster.RecordedDecision) (json.RawMessage, error) {
	var document json.RawMessage
	z, err := gzip.NewReader(bytes.NewReader(d.Recording))
	if err == nil {
		err = json.NewDecoder(z).Decode(&document)
	}
	if err != nil {
		return nil, fmt.Errorf("read the recording of a decision: %w", err)
	}
	return document, nil
}

// UnpackRecording decodes a recording that this version has stored.
func UnpackRecording(d cluster.RecordedDecision) (*plan.Recording, error) {
	document, err := RecordingJSON(d)
	if err != nil {
		return nil, err
	}

	var r plan.Recording
	if err := json.Unmarshal(document, &r); err != nil {
		return nil, fmt.Errorf("decode the recording of a decision: %w", err)
	}
	return &r, nil
}

// Replay repeats a recorded decision and returns the differences. Texts with a secret can't
// be compared, because the recording lacks the secret.
func Replay(r *plan.Recording) []cluster.Difference {
	return slices.DeleteFunc(cluster.Diff(r.Outcome, r.Replay()), func(d cluster.Difference) bool {
		return slices.ContainsFunc(d.Removed, func(v string) bool { return strings.Contains(v, redact.Placeholder) })
	})
}
