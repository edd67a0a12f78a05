package postmaster

import (
	"os"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"stolon/internal/postgresql/internal/testutil"
)

// A stop that waits for an archive command logs the archiver's title.
func TestSlowStopLogsRemainingProcesses(t *testing.T) {
	o := testutil.Options(t)
	core, logs := observer.New(zap.InfoLevel)
	o.Log = zap.New(core)
	p := newPostmaster(t, o)
	testutil.Must(t, os.MkdirAll(o.DataDir, 0o700))
	if p.logRemainingProcesses(); logs.Len() > 0 {
		t.Errorf("logged without a server: %v", logs.All())
	}
	testutil.RunServer(t, o.DataDir, "postgres: archiver archiving 000000010000000000000003", "60")
	deadline := time.Now().Add(10 * time.Second)
	for ; logs.Len() == 0 && time.Now().Before(deadline); time.Sleep(pollInterval) {
		p.logRemainingProcesses() // logs nothing until the process has called exec
	}
	if logs.Len() == 0 {
		t.Fatal("nothing was logged")
	}
	logged, ok := logs.All()[0].ContextMap()["processes"].([]any)
	if !ok || len(logged) != 1 || logged[0] != "archiver archiving 000000010000000000000003" {
		t.Errorf("logged %v", logs.All()[0].ContextMap())
	}
}
