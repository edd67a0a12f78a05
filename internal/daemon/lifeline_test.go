package daemon

import (
	"net"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"
)

type fakeLifelineServer struct{}

func (fakeLifelineServer) ServeLifeline(l *net.TCPListener, _ string) error { return l.Close() }

// A crashed keeper is restarted while its PostgreSQL keeps running. If it exited because the
// lifeline's port is in use by then, the container would end, and PostgreSQL with it.
func TestKeeperRunsWithoutLifelineIfPortIsInUse(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	core, logs := observer.New(zapcore.WarnLevel)
	d := &Daemon{Log: zap.New(core), flags: &Flags{}}
	f := LifelineFlag{address: taken.Addr().String()}
	line := d.DelegateLifeline(t.Context(), f, fakeLifelineServer{}, "boot1")
	if line != nil || logs.Len() != 1 {
		t.Errorf("got lifeline %v and %d warnings; want none and 1", line, logs.Len())
	}
}
