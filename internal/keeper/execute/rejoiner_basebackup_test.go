package execute

import (
	"errors"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
)

func TestOnlyRepeatedChecksumFailuresExtendTheDelay(t *testing.T) {
	other := errors.New("connection reset")
	checksum := &postgresql.SourceError{Fault: cluster.SourceFault{Checksum: true}, Cause: other}
	unreadable := &postgresql.SourceError{Fault: cluster.SourceFault{Error: "permission denied"}, Cause: other}

	for name, tt := range map[string]struct {
		failures       []error
		duration, want time.Duration
	}{
		"no failure":                {nil, time.Hour, 0},
		"other failures":            {[]error{other, other, other}, time.Hour, 4 * time.Second},
		"an unreadable file":        {[]error{unreadable, unreadable}, time.Hour, 2 * time.Second},
		"one checksum failure":      {[]error{other, checksum}, time.Hour, 2 * time.Second},
		"two":                       {[]error{checksum, checksum}, 2 * time.Second, 20 * time.Second},
		"three":                     {[]error{checksum, checksum, checksum}, 2 * time.Second, 40 * time.Second},
		"three of a large database": {[]error{checksum, checksum, checksum}, time.Hour, 10 * time.Hour},
		"another failure since":     {[]error{checksum, checksum, other}, time.Hour, 4 * time.Second},
	} {
		var failures backupFailures
		for _, err := range tt.failures {
			failures.add(err, tt.duration)
		}
		if got := failures.delay(); got != tt.want {
			t.Errorf("%s: the delay is %s, want %s", name, got, tt.want)
		}
	}
}
