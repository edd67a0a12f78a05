package provision

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stolon/internal/postgresql/datadir"
	"stolon/internal/postgresql/internal/layout"
	"stolon/internal/postgresql/internal/testutil"
	"stolon/internal/postgresql/proc"
)

func TestKeptLogsAreBoundedAndNeverReplaced(t *testing.T) {
	o := proc.Options{DataDir: filepath.Join(t.TempDir(), "postgres")}
	p := New(o, nil, nil, datadir.New(o, nil, nil, nil), nil)
	write := func(name, text string, second int64) {
		testutil.Must(t, os.MkdirAll(filepath.Dir(p.layout.Path(name)), 0o700))
		testutil.Must(t, os.WriteFile(p.layout.Path(name), []byte(text), 0o600))
		testutil.Must(t, os.Chtimes(p.layout.Path(name), time.Time{}, time.Unix(second, 0)))
	}
	write(layout.MainConf, "log_directory = 'pg_log'\n", 0)
	write("pg_log/old", "start", 0)
	for start := range int64(maxLogCopies + 1) {
		write(layout.OptsFile, "", start)
		testutil.Must(t, p.KeepLogs(t.Context()))
	}

	write(layout.OptsFile, "", 10)
	for _, text := range []string{strings.Repeat("x", maxLogBytes) + "PANIC", "the source's log"} {
		write("pg_log/new", text, 11)
		testutil.Must(t, p.KeepLogs(t.Context()))
	}

	files, _ := filepath.Glob(filepath.Join(p.layout.KeptLogsDir(), "*", "*"))
	if len(files) != maxLogCopies {
		t.Fatalf("got %v, want %d copies with one file each", files, maxLogCopies)
	}
	text, err := os.ReadFile(files[len(files)-1])
	testutil.Must(t, err)
	if len(text) > maxLogBytes || !strings.HasSuffix(string(text), "PANIC") {
		t.Errorf("the newest copy has %d bytes, want at most %d that end with PANIC", len(text), maxLogBytes)
	}
}
