package proxy

import (
	"context"
	"net"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func TestListenerLogsTheAssignedPort(t *testing.T) {
	core, logs := observer.New(zap.InfoLevel)
	l := &listener{listen: listenTCP, host: "127.0.0.1", port: "0", log: zap.New(core)}
	if err := l.open(t.Context(), func(context.Context, net.Listener) {}); err != nil {
		t.Fatal(err)
	}
	l.close()
	l.wait()

	address, _ := logs.FilterMessage("Starting proxying").All()[0].ContextMap()["address"].(string)
	if _, port, err := net.SplitHostPort(address); err != nil || port == "0" {
		t.Errorf("the log has address %q, %v", address, err)
	}
}
