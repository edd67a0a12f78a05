//go:build integration

package integration

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stolon/tests/lib/harness"
)

func TestRefusalsToStartSayWhatToDo(t *testing.T) {
	t.Parallel()
	c := harness.New(t)
	write := func(path, content string, mode os.FileMode) string {
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), mode); err != nil {
			t.Fatal(err)
		}
		return path
	}
	missing := filepath.Join(c.Dir, "missing")
	empty := write(filepath.Join(c.Dir, "empty"), "", 0o600)
	garbage := write(filepath.Join(c.Dir, "garbage"), "{", 0o600)
	unreadable := write(filepath.Join(c.Dir, "unreadable"), "secret", 0)
	withState := func(name, content string) string {
		return "--data-dir=" + filepath.Dir(write(filepath.Join(c.Dir, name, "keeperstate"), content, 0o600))
	}
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()

	running := c.AddKeeper()
	running.Start()
	running.AwaitLog(waitTimeout, 0, "keeper uid")

	keeper, sentinel, proxy := c.AddKeeper(), c.AddSentinel(""), c.AddProxy()
	start := map[*harness.Process]func(flags []string){
		keeper.Process:   func(flags []string) { keeper.Flags = flags; keeper.Start() },
		sentinel.Process: func(flags []string) { sentinel.Flags = flags; sentinel.Start() },
		proxy.Process:    func(flags []string) { proxy.Flags = flags; proxy.Start() },
	}
	const overTLS = "--store-endpoints=https://127.0.0.1:1 "
	for _, tt := range []struct {
		process     *harness.Process
		flags, want string
	}{
		{keeper.Process, "--data-dir=" + running.DataDir, "stop that one, or give this one its own"},
		{keeper.Process, "--data-dir=" + empty + "/below", "correct the path"},
		{keeper.Process, withState("other", `{"UID": "other"}`), "start it with --uid other"},
		{keeper.Process, withState("damaged", "{"), "move the data directory away"},
		{keeper.Process, "--pg-su-passwordfile=" + missing, "correct the path"},
		{keeper.Process, "--pg-su-passwordfile=" + unreadable, "who runs this process, access"},
		{keeper.Process, "--pg-su-passwordfile=" + empty, "write the password into it"},
		{keeper.Process, "--wal-dir=" + empty, "name a directory"},
		{sentinel.Process, "--initial-cluster-spec=" + missing, "(--initial-cluster-spec); correct the path"},
		{sentinel.Process, "--initial-cluster-spec=" + garbage, "correct the file"},
		{sentinel.Process, "--metrics-listen-address=" + taken.Addr().String(), "choose another port"},
		{sentinel.Process, "--metrics-listen-address=8080", "write the address as host:port"},
		{proxy.Process, "--tcp-keepalive-idle=-1", "--tcp-keepalive-idle"},
		{proxy.Process, "--store-endpoints=ftp://127.0.0.1:1", "--store-endpoints"},
		{proxy.Process, overTLS + "--store-ca-file=" + garbage, "name a file with"},
		{proxy.Process, overTLS + "--store-cert-file=" + garbage + " --store-key=" + garbage, "name a certificate"},
	} {
		before := tt.process.Mark()
		start[tt.process](strings.Fields(tt.flags))
		code := tt.process.AwaitExit(waitTimeout)
		_, refusal, _ := strings.Cut(tt.process.Log()[before:], "FATAL")
		if code != 1 || !strings.Contains(refusal, tt.want) {
			t.Errorf("%s %s: got exit status %d and %q, want 1 and %q", tt.process.Name, tt.flags, code, refusal, tt.want)
		}
	}
}
