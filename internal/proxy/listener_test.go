package proxy

import (
	"net"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"stolon/internal/proxy/relay"
)

func TestTheLogHasThePortThatWasFree(t *testing.T) {
	core, logs := observer.New(zap.InfoLevel)
	p := &Proxy{opts: Options{ListenAddress: "127.0.0.1", Port: "0", Listen: listen}, log: zap.New(core), fwd: relay.New(relay.Options{Log: zap.NewNop()})}
	if err := p.startListening(t.Context()); err != nil {
		t.Fatal(err)
	}
	p.stopListening()
	p.serving.Wait()
	address, _ := logs.FilterMessage("Starting proxying").All()[0].ContextMap()["address"].(string)
	if _, port, err := net.SplitHostPort(address); err != nil || port == "0" {
		t.Errorf("the log has address %q, %v", address, err)
	}
}
