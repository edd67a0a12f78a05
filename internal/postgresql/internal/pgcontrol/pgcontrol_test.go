package pgcontrol

import (
	"testing"
	"time"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/internal/testutil"
)

func TestParseControl(t *testing.T) {
	for n, want := range map[uint32]postgresql.ControlState{
		0: postgresql.OtherControlState, 1: postgresql.ShutDown, 2: postgresql.ShutDownInRecovery,
		3: postgresql.OtherControlState,
		4: postgresql.InCrashRecovery, 5: postgresql.InArchiveRecovery, 6: postgresql.InProduction,
		7: postgresql.OtherControlState,
	} {
		got, err := parseControl(testutil.ControlFile(1300, n, 0x16B374D848, 3))
		want := (File{"7654321098765432109", want, time.Unix(1700000000, 0), 0x16B374D848, 3, 0x16B374D000})
		if err != nil || got != want {
			t.Errorf("parseControl of state %d = %+v, %v, want %+v", n, got, err, want)
		}
	}
	for _, version := range []uint32{0, 1201, 2000} {
		if got, err := parseControl(testutil.ControlFile(version, 1, 0, 1)); err == nil {
			t.Errorf("parseControl of version %d = %+v, want an error", version, got)
		}
	}
}

func FuzzParseControl(f *testing.F) {
	f.Add(testutil.ControlFile(1300, 1, 1, 1)[:100])
	f.Fuzz(func(t *testing.T, b []byte) {
		if c, err := parseControl(b); err == nil && c.SystemID == "" {
			t.Errorf("parseControl(%x) = %+v", b, c)
		}
	})
}
