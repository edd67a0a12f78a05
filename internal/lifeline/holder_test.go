package lifeline

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
)

func TestUnconnectedListsFailingLifelines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var blocked atomic.Bool
		blocked.Store(true)
		h := NewHolder(func(context.Context, string) (net.Conn, error) {
			if blocked.Load() {
				return nil, errors.New("a firewall drops this")
			}
			here, there := net.Pipe()
			go func() { _, _ = io.WriteString(there, greeting+"proxy1\n") }()
			t.Cleanup(func() { there.Close() })
			return here, nil
		}, zap.NewNop())
		defer h.Close()
		expect := func(when string, want ...string) {
			t.Helper()
			synctest.Wait()
			if got := h.Unconnected(); !slices.Equal(got, want) {
				t.Errorf("%s: Unconnected() = %v, want %v", when, got, want)
			}
		}
		h.Hold(map[string]string{"proxy1": "10.0.0.1:7432"})
		expect("at the first attempt, when the process may just be starting")
		time.Sleep(maxFailedAttempts * reconnectInterval)
		expect("after several attempts", "proxy1")
		blocked.Store(false)
		time.Sleep(reconnectInterval)
		expect("once it is connected")
		h.Hold(nil)
		expect("after its release")
	})
}
