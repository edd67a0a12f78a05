package kv

import "time"

// Retry intervals of the backends that connect to a server.
const (
	// RetryInterval is the delay before a failed request is sent again.
	RetryInterval = 100 * time.Millisecond
	// WatchRetryInterval is the delay before a failed watch of etcd or Consul is established again.
	WatchRetryInterval = 200 * time.Millisecond
)

// RoundElapsed rounds the duration of a request for the text of a TimeoutError. The result is never 0.
func RoundElapsed(elapsed time.Duration) time.Duration {
	const precision = 100 * time.Millisecond
	return max(elapsed.Round(precision), precision)
}
