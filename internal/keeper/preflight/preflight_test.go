package preflight

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"stolon/internal/keeper"
	"stolon/internal/log"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// validConfig returns a Config that passes checkLogins.
func validConfig() *Config {
	return &Config{
		Options: withSetup(conf.Setup{
			ListenAddress: "10.0.0.1",
			Port:          "5432",
			Replication:   postgresql.Login{User: "repl", Method: "md5", Password: "r"},
			Superuser:     postgresql.Login{User: "su", Method: "md5", Password: "s"},
		}),
	}
}

func newLogger() (*zap.Logger, *bytes.Buffer) {
	var b bytes.Buffer
	return log.New(&b, zap.InfoLevel, false), &b
}

func tempFile(t *testing.T, content string, mode os.FileMode) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(name, []byte(content), mode); err != nil {
		t.Fatal(err)
	}
	return name
}

// errorMatches reports whether err contains all parts. If the first one is "", err must be nil.
func errorMatches(err error, parts ...string) bool {
	if parts[0] == "" || err == nil {
		return parts[0] == "" && err == nil
	}
	for _, part := range parts {
		if !strings.Contains(err.Error(), part) {
			return false
		}
	}
	return true
}

// logMatches reports whether the log contains want. If that is "", the log must be empty.
func logMatches(logged *bytes.Buffer, want string) bool {
	if want == "" {
		return logged.Len() == 0
	}
	return strings.Contains(logged.String(), want)
}

func TestHangingDiskIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.InfoLevel)
		logIfDiskHangs(zap.New(core), "/data", time.Second)()
		time.Sleep(time.Minute)
		if logs.Len() != 0 {
			t.Errorf("a normal start logged %v, want nothing", logs.All())
		}

		logIfDiskHangs(zap.New(core), "/data", time.Second)
		time.Sleep(time.Minute)
		if n := logs.FilterField(zap.String("dataDir", "/data")).Len(); n != 1 {
			t.Errorf("a hanging start was logged %d times, want once", n)
		}
	})
}

func withSetup(s conf.Setup) keeper.Options { return keeper.Options{Setup: s} }
