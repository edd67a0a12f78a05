package preflight

import (
	"os"
	"strings"
	"testing"
)

func TestSocketDirFlag(t *testing.T) {
	dir, err := os.MkdirTemp("/tmp", "s") // short enough for a socket
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	long := dir + "/" + strings.Repeat("x", 100)
	for _, tt := range []struct{ flag, want, fails string }{
		{flag: "/tmp", want: "/tmp"},
		{flag: "none"},
		{flag: dir + "/a", want: dir + "/a"},
		{flag: dir + "/b/, /tmp", want: dir + "/b,/tmp"},
		{flag: long, fails: "--pg-socket-dir: " + long + " is longer than"},
		{flag: dir + `/a"b`, fails: "no comma or quote"},
		{flag: "/tmp,", fails: "empty element"},
	} {
		c := &Config{SocketDirs: tt.flag}
		err := c.makeSocketDirs()
		if tt.fails != "" {
			if err == nil || !strings.Contains(err.Error(), tt.fails) {
				t.Errorf("--pg-socket-dir %s: got %v, want %q", tt.flag, err, tt.fails)
			}
			continue
		}
		if err != nil || c.SocketDirs != tt.want {
			t.Errorf("--pg-socket-dir %s: got %q, %v, want %q", tt.flag, c.SocketDirs, err, tt.want)
		}
	}
	if _, err := os.Stat(dir + "/a"); err != nil {
		t.Error(err)
	}
}
