package pgwal

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/testutil"
)

const offeredSegment = "000000010000000000000001"

// newOffer returns a directory in which the content "fetched" is offered. local is the segment in pg_wal, or "".
func newOffer(t *testing.T, local string) *Fetcher {
	d := newFetcher(t)
	testutil.Must(t, os.MkdirAll(string(d.offers.dir), 0o700))
	testutil.Must(t, os.WriteFile(d.offers.dir.Path(offeredSegment), []byte("fetched"), 0o600))
	if local != "" {
		testutil.Must(t, os.WriteFile(d.pgWAL.Path(offeredSegment), []byte(local), 0o600))
	}
	checksum, err := d.localChecksum(t.Context(), offeredSegment)
	testutil.Must(t, err)
	testutil.Must(t, d.offers.add(offeredSegment, checksum))
	return d
}

// takeOffer runs restore_command as PostgreSQL does, and reports whether it has succeeded.
func takeOffer(t *testing.T, d *Fetcher, env ...string) bool {
	t.Helper()
	script := strings.NewReplacer("%f", offeredSegment, "%p", "pg_wal/"+recoveryXLog).Replace(conf.FetchedWALCommand)
	cmd := exec.Command("/bin/sh", "-c", script)
	cmd.Dir, cmd.Env = d.dataDir, env
	err := cmd.Run()
	if err != nil && cmd.ProcessState.ExitCode() != 1 {
		t.Errorf("got %v, want the exit status 0 or 1", err)
	}
	return err == nil
}

// protocol.md K26.
func TestOfferIsTakenOnlyWhileTheLocalSegmentIsUnchanged(t *testing.T) {
	for _, tt := range []struct{ checked, now string }{{"", ""}, {"ab", "ab"}, {"", "ab"}, {"a\x00", "ab"}} {
		d := newOffer(t, tt.checked)
		if tt.now != "" {
			testutil.Must(t, os.WriteFile(d.pgWAL.Path(offeredSegment), []byte(tt.now), 0o600))
		}
		if takeOffer(t, d, "PATH=/nonexistent") {
			t.Errorf("%q: the segment is taken without any program", tt)
		}
		if got, want := takeOffer(t, d), tt.now == tt.checked; got != want {
			t.Errorf("%q: taken = %t, want %t", tt, got, want)
		}
		if takeOffer(t, d) {
			t.Errorf("%q: the segment is taken at the second attempt", tt)
		}
	}
}

func TestWithdrawnOfferIsNotTaken(t *testing.T) {
	for name, withdraw := range map[string]func(Offers) error{
		"running": Offers.Withdraw, "stopped": Offers.CompleteInstallation,
	} {
		d := newOffer(t, "")
		testutil.Must(t, withdraw(d.offers))
		if takeOffer(t, d) || fileutil.Exists(string(d.offers.dir)) || fileutil.Exists(d.pgWAL.Path(offeredSegment)) {
			t.Errorf("%s: the segment is still there", name)
		}
	}
}

// protocol.md K26. PostgreSQL crashes when it has removed the local segment.
func TestInterruptedInstallationLeavesNoGap(t *testing.T) {
	d := newOffer(t, "local")
	segment := d.pgWAL.Path(offeredSegment)
	if !takeOffer(t, d) {
		t.Fatal("the segment is not taken")
	}
	testutil.Must(t, os.Remove(segment))

	testutil.Must(t, d.WithdrawWAL())
	testutil.Must(t, d.offers.CompleteInstallation())
	if got, err := os.ReadFile(segment); string(got) != "fetched" {
		t.Errorf("got the segment %q and the error %v, want the fetched one", got, err)
	}
}
