package kubernetes

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"go.uber.org/zap"

	"stolon/internal/store/kv"
)

var _ kv.EventRecorder = (*Backend)(nil)

// RecordEvent implements kv.EventRecorder by an Event about the ConfigMap. Events are optional:
// the Role need not allow them.
func (b *Backend) RecordEvent(reason, message string) {
	s, _ := b.cache.latest()
	// The request may be repeated, so the server must not generate the name.
	name := fmt.Sprintf("%s.%x", b.name, time.Now().UnixNano())
	now := time.Now().UTC().Format(time.RFC3339)
	event := map[string]any{
		"apiVersion": "v1",
		"kind":       "Event",
		"metadata":   map[string]string{"name": name},
		"involvedObject": map[string]string{
			"apiVersion": "v1",
			"kind":       "ConfigMap",
			"namespace":  b.api.namespace,
			"name":       b.name,
			"uid":        s.object.Metadata.UID,
		},
		"source":         map[string]string{"component": "stolon-" + b.component},
		"type":           "Normal",
		"reason":         reason,
		"message":        message,
		"count":          1,
		"firstTimestamp": now,
		"lastTimestamp":  now,
	}
	b.work.Go(context.Background(), func(ctx context.Context) {
		_, err := b.api.do(ctx, request{verb: "create", resource: "events", body: event}, &object{})
		if err != nil && !hasStatus(err, http.StatusConflict) {
			b.log.Info("cannot record a Kubernetes Event", zap.Error(err))
		}
	})
}
