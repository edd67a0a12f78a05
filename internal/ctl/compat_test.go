package ctl

import (
	"errors"
	"strings"
	"testing"
	"testing/iotest"

	"stolon/internal/store"
)

// What stolonctl says and returns while there is no cluster is what scripts
// decide on whether to make one. 0.17's words stand at the beginning of the line.
func TestWithoutClusterDataScriptsSeeWhat017Said(t *testing.T) {
	const none, noSpec = "nil cluster data: <nil>", "no cluster spec available"
	const format = "unsupported cluster data format version 2"
	const invalid = "clusterdata validation failed: initMode undefined"
	tests := []struct {
		command                        string
		none, noCluster, format, wrong string // the beginning of the error, by what the store holds
	}{
		{"status", none, noSpec, format, invalid},
		{"spec", none, noSpec, format, invalid},
		{"spec --defaults", none, noSpec, format, invalid},
		{"update -p {}", none, noSpec, format, invalid},
		{`update {"initMode":"new"}`, none, noSpec, format, invalid},
		{"promote -y", none, noSpec, format, invalid},
		{"failkeeper k", "cannot get cluster data: " + none, noSpec, "cannot get cluster data: " + format, "cannot get cluster data: " + invalid},
		{"removekeeper k", "cannot get cluster data: " + none, noSpec, "cannot get cluster data: " + format, "cannot get cluster data: " + invalid},
		{"clusterdata read", none, "no cluster clusterdata available", format, ""},
		{"switchover -y", none, noSpec, format, invalid},
	}
	for _, tt := range tests {
		for data, want := range map[string]string{
			"": tt.none, "null": tt.none, `{"formatVersion":1}`: tt.noCluster, `{"formatVersion":2}`: tt.format,
			`{"formatVersion":1,"cluster":{"spec":{}}}`: tt.wrong,
		} {
			if want == "" {
				continue // what is wrong is printed too, so that it can be mended
			}
			b := newBench(t)
			if data != "" {
				b.put(b.store.ClusterDataKey(), data)
			}
			r := b.run("", strings.Fields(tt.command)...)
			if r.code != 1 || r.out != "" || !strings.HasPrefix(r.errout, want) || strings.Count(r.errout, "\n") != 1 {
				t.Errorf("stolonctl %s with cluster data %q: exit code %d, stdout %q, stderr %q; want 1 and %q", tt.command, data, r.code, r.out, r.errout, want)
			}
			if want == tt.none && (!strings.Contains(r.errout, `"bench"`) || !strings.Contains(r.errout, "stolonctl init")) {
				t.Errorf("stolonctl %s says %q, which doesn't help", tt.command, r.errout)
			}
		}
	}
	b := newBench(t)
	if out := b.ok("", "status", "-f", "json"); out != "{}\n" {
		t.Errorf("status -f json without cluster data printed %q", out)
	}
}

// 0.17 leaves the fields that it doesn't know out of the cluster spec. They are
// shown, and in place when stolonctl writes; what stolonctl removes stays so.
func TestFieldsThat017LeavesOutAreKept(t *testing.T) {
	b := newBench(t)
	b.load("async")
	b.ok("", "update", "-p", `{"fastFailover":false}`)
	old := func() {
		cd := b.data()
		cd.Cluster.Spec.FastFailover = nil
		b.put(b.store.ClusterDataKey(), string(store.Encode(cd)))
	}
	old()
	if out := b.ok("", "spec"); !strings.Contains(out, `"fastFailover": false`) {
		t.Errorf("spec printed %s", out)
	}
	if out := b.ok("", "status"); !strings.Contains(out, "a program of 0.17 has removed fastFailover") {
		t.Errorf("status printed %s", out)
	}
	b.ok("", "update", "-p", `{"maxStandbys":3}`)
	if f := b.data().Cluster.Spec.FastFailover; f == nil || *f {
		t.Errorf("after another update fastFailover is %v", f)
	}
	b.ok("", "update", "-p", `{"fastFailover":null}`)
	if out := b.ok("", "spec"); strings.Contains(out, "fastFailover") {
		t.Errorf("after its removal spec printed %s", out)
	}
	b.ok("", "update", "-p", `{"fastFailover":false}`)
	b.ok("", "init", "-y")
	old()
	if out := b.ok("", "spec"); strings.Contains(out, "fastFailover") {
		t.Errorf("the spec of a new cluster has the old one's: %s", out)
	}
}

func TestInputThatCanNotBeReadIsToldInTheWordsOf017(t *testing.T) {
	b := newBench(t)
	b.load("async")
	dir := t.TempDir()
	b.stdin = iotest.ErrReader(errors.New("broken"))
	b.fails("cannot read from stdin: broken", "", "init", "-f", "-")
	b.fails("cannot read from stdin: broken", "", "update", "-f", "-")
	b.fails("error while reading data: broken", "", "clusterdata", "write")
	b.fails("error while reading data: read "+dir, "", "clusterdata", "write", "-f", dir)
	b.fails("cannot read file: open "+dir+"/none", "", "clusterdata", "write", "-f", dir+"/none")
	b.closed = errors.New("cannot create kv store: x")
	b.fails("cannot create kv store: x", "", "status")
	b.fails("failed to create new store cannot create kv store: x", "", "clusterdata", "write")
}

// fullDisk takes nothing.
type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, errors.New("no space left on device") }

func TestWhatIsNotDoneIsAnError(t *testing.T) {
	b := newBench(t)
	b.load("async")
	b.fails(`Error: unknown command "bogus" for "stolonctl clusterdata"`, "", "clusterdata", "bogus")
	for _, command := range []string{"status", "spec", "clusterdata read", "clusterdata write", "promote", "switchover"} {
		b.fails(`too many arguments: ["more"]`, "", append(strings.Fields(command), "more")...)
	}
	for _, command := range []string{"status", "status -f json", "spec", "clusterdata read", "version", "--help"} {
		b.stdout = fullDisk{}
		b.fails("cannot write the output: no space left on device", "", strings.Fields(command)...)
	}
}
