package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The keeper has a socket of its own, and the one in /tmp stays for tools that know
// 0.17. Only a directory that was asked for has to serve.
func TestSocketsLieInTheDataDirAndInTmp(t *testing.T) {
	dir, err := os.MkdirTemp("/tmp", "s") // short enough for a socket
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	long := filepath.Join(dir, strings.Repeat("x", longestSocketDir))
	for _, tt := range []struct{ dataDir, asked, want, fails string }{
		{dir, "", dir + "/sockets,/tmp", ""},
		{long, "", "/tmp", ""},
		{dir + "/a,b", "", "/tmp", ""},
		{long, dir + "/own", dir + "/own,/tmp", ""},
		{dir, "/tmp", "/tmp", ""},
		{dir, long, "", "--pg-socket-dir: " + long + " is longer than"},
		{dir, dir + "/a,b", "", "no comma"},
	} {
		log, _ := logger()
		o := &options{dataDir: tt.dataDir, socketDir: tt.asked}
		err := o.makeSocketDir(log)
		if tt.fails != "" {
			if err == nil || !strings.Contains(err.Error(), tt.fails) {
				t.Errorf("--pg-socket-dir %s: %v, want %q", tt.asked, err, tt.fails)
			}
			continue
		}
		if err != nil || o.socketDir != tt.want {
			t.Errorf("--data-dir %s --pg-socket-dir %q: sockets in %s, %v, want %s", tt.dataDir, tt.asked, o.socketDir, err, tt.want)
		}
		if own, _, both := strings.Cut(o.socketDir, ","); both {
			if fi, err := os.Stat(own); err != nil || fi.Mode().Perm() != 0o700 {
				t.Errorf("%s: %v, %v", own, fi, err)
			}
		}
	}
}
