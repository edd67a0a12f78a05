package tlsfile

import (
	"io/fs"
	"testing"
)

func TestKeyMayBeGroupReadableOnlyIfRootOwnsIt(t *testing.T) {
	for _, test := range []struct {
		owner int
		mode  fs.FileMode
		want  bool
	}{
		{1000, 0o600, false},
		{1000, 0o640, true},
		{0, 0o440, false},
		{0, 0o640, false},
		{0, 0o660, true},
		{0, 0o644, true},
	} {
		if got := KeyTooOpen(test.owner, test.mode); got != test.want {
			t.Errorf("KeyTooOpen(%d, %#o) = %t, want %t", test.owner, test.mode, got, test.want)
		}
	}
}
