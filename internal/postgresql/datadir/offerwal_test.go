package datadir

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/internal/testutil"
)

const offeredSegment = "000000010000000000000001"

// newOffer returns a directory in which the content "fetched" is offered. local is the segment in pg_wal, or "".
func newOffer(t *testing.T, local string) *Dir {
	d := newDir(t, testutil.Options(t))
	testutil.Must(t, os.MkdirAll(string(d.restoredWAL()), 0o700))
	testutil.Must(t, os.WriteFile(d.restoredWAL().Path(offeredSegment), []byte("fetched"), 0o600))
	if local != "" {
		testutil.Must(t, os.WriteFile(d.layout.wal().Path(offeredSegment), []byte(local), 0o600))
	}
	checksum, err := d.localChecksum(t.Context(), offeredSegment)
	testutil.Must(t, err)
	testutil.Must(t, d.offer(offeredSegment, checksum))
	return d
}

// takeOffer runs restore_command as PostgreSQL does, and reports whether it has succeeded.
func takeOffer(t *testing.T, d *Dir, env ...string) bool {
	t.Helper()
	script := strings.NewReplacer("%f", offeredSegment, "%p", "pg_wal/"+recoveryXLog).Replace(conf.FetchedWALCommand)
	cmd := exec.Command("/bin/sh", "-c", script)
	cmd.Dir, cmd.Env = d.Path(), env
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
			testutil.Must(t, os.WriteFile(d.layout.wal().Path(offeredSegment), []byte(tt.now), 0o600))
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
	for name, withdraw := range map[string]func(*Dir) error{
		"running": (*Dir).WithdrawWAL, "stopped": (*Dir).completeInstallation,
	} {
		d := newOffer(t, "")
		testutil.Must(t, withdraw(d))
		if takeOffer(t, d) || exists(string(d.restoredWAL())) || exists(d.layout.wal().Path(offeredSegment)) {
			t.Errorf("%s: the segment is still there", name)
		}
	}
}

// protocol.md K26. PostgreSQL crashes when it has removed the local segment.
func TestInterruptedInstallationLeavesNoGap(t *testing.T) {
	d := newOffer(t, "local")
	segment := d.layout.wal().Path(offeredSegment)
	if !takeOffer(t, d) {
		t.Fatal("the segment is not taken")
	}
	testutil.Must(t, os.Remove(segment))

	testutil.Must(t, d.WithdrawWAL())
	testutil.Must(t, d.completeInstallation())
	if got, err := os.ReadFile(segment); string(got) != "fetched" {
		t.Errorf("got the segment %q and the error %v, want the fetched one", got, err)
	}
}
