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

// mostUnsaved is the largest number of recordings that wait for the end of a change of master.
const mostUnsaved = 10

// keepRecording keeps the recording of a decision that disconnected the clients or elected a
// master. It is stored later, so that the failover doesn't wait for it.
func (s *Sentinel) keepRecording(r *plan.Recording, events []event.Event) {
	if slices.ContainsFunc(events, func(e event.Event) bool {
		return e.Code == event.MasterElected || e.Code.Fences()
	}) {
		s.recordings = append(s.recordings, r)
		s.recordings = s.recordings[max(0, len(s.recordings)-mostUnsaved):]
	}
}

// leadsToMaster reports whether clients are forwarded to a master. Otherwise they wait for the next
// decision, and nothing may delay it.
func leadsToMaster(cd *cluster.ClusterData) bool {
	return cd.Proxy != nil && cd.Proxy.Spec.MasterDBUID != ""
}

// saveRecordings stores the kept recordings when clients have a master again.
func (s *Sentinel) saveRecordings(ctx context.Context, st *store.State) {
	if len(s.recordings) == 0 || !leadsToMaster(st.Data) {
		return
	}
	var more []cluster.RecordedDecision
	for _, r := range s.recordings {
		more = append(more, cluster.RecordedDecision{Time: r.Input.Wall, Recording: packRecording(r)})
	}
	s.recordings = nil // there is only one attempt
	err := s.write(ctx, func(ctx context.Context) error {
		stored, err := s.opts.Store.Decisions(ctx)
		if err != nil {
			return err
		}
		_, err = s.opts.Store.Commit(ctx, []store.Condition{s.candidacy.Leading()},
			[]store.Op{{Key: s.opts.Store.ExtKey(cluster.ExtDecisions), Value: store.Encode(stored.With(more...))}})
		return err
	})
	if err != nil {
		s.log.Info("could not store what the change of master was decided on", zap.Error(err))
	}
}

// packRecording returns the recording in its stored form, without secrets.
func packRecording(r *plan.Recording) []byte {
	scrub := redact.Redactor{KeepSingleWords: true}
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	if _, err := z.Write(scrub.JSON(store.Encode(r))); err != nil {
		panic("sentinel: compress: " + err.Error()) // writes to a buffer never fail
	}
	if err := z.Close(); err != nil {
		panic("sentinel: compress: " + err.Error())
	}
	return b.Bytes()
}

// UnpackRecording decodes a stored recording.
func UnpackRecording(d cluster.RecordedDecision) (*plan.Recording, error) {
	var r plan.Recording
	z, err := gzip.NewReader(bytes.NewReader(d.Recording))
	if err == nil {
		err = json.NewDecoder(z).Decode(&r)
	}
	if err != nil {
		return nil, fmt.Errorf("read the recording of a decision: %w", err)
	}
	return &r, nil
}

// Replay makes a recorded decision again and returns the differences. Texts with a secret can't
// be compared, because the recording lacks the secret.
func Replay(r *plan.Recording) []cluster.Difference {
	return slices.DeleteFunc(cluster.Diff(r.Outcome, r.Again()), func(d cluster.Difference) bool {
		return slices.ContainsFunc(d.Removed, func(v string) bool { return strings.Contains(v, redact.Placeholder) })
	})
}
