package postmaster

import "testing"

func TestStderrTailKeepsLastFatalError(t *testing.T) {
	w := &stderrTail{eof: make(chan struct{})}
	close(w.eof)
	for _, line := range []string{
		`2026-12-18 04:26:50 UTC [1] LOG:  starting PostgreSQL`,
		`2026-12-18 04:26:50 UTC [2] me@postgres FATAL:  the database system is starting up`,
		`2026-12-18 04:26:50 UTC [3] LOG:  redo starts`,
		`2026-12-18 04:26:50 UTC [3] HINT:  unrelated to a fatal error`,
		`2026-12-18 04:26:50 UTC [3] FATAL:  maximum number of prepared transactions reached`,
		`2026-12-18 04:26:50 UTC [3] HINT:  Increase max_prepared_transactions (currently 0).`,
		`2026-12-18 04:26:50 UTC [1] LOG:  startup process (PID 3) exited with exit code 1`,
	} {
		w.record(line)
	}
	got, want := w.fatalError(), "maximum number of prepared transactions reached; Increase "+
		"max_prepared_transactions (currently 0)."
	if got != want {
		t.Errorf("fatalError() = %q, want %q", got, want)
	}
}

// The fatal error alone doesn't say which port is in use.
func TestStderrTailNamesPortInUse(t *testing.T) {
	w := &stderrTail{eof: make(chan struct{})}
	close(w.eof)
	for _, line := range []string{
		`2026-12-18 04:26:50 UTC [1] LOG:  could not bind IPv4 address "10.0.0.1": Address already in use`,
		`2026-12-18 04:26:50 UTC [1] HINT:  Is another postmaster already running on port 5433? If not, wait a few ` +
			`seconds and retry.`,
		`2026-12-18 04:26:50 UTC [1] WARNING:  could not create listen socket for "10.0.0.1"`,
		`2026-12-18 04:26:50 UTC [1] FATAL:  could not create any TCP/IP sockets`,
		`2026-12-18 04:26:50 UTC [1] LOG:  database system is shut down`,
	} {
		w.record(line)
	}
	want := `could not create any TCP/IP sockets; could not bind IPv4 address "10.0.0.1": Address already in use; ` +
		`Is another postmaster already running on port 5433? If not, wait a few seconds and retry.`
	if got := w.fatalError(); got != want {
		t.Errorf("fatalError() = %q, want %q", got, want)
	}
}
