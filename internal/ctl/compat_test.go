package ctl

import (
	"errors"
	"strings"
	"testing"
	"testing/iotest"

	"stolon/internal/daemon/flagtest"
	"stolon/internal/store"
)

func TestFlagsMatch017(t *testing.T) { flagtest.Check(t, newRootCommand(&env{}), "STOLONCTL") }

// For the same store, the output equals that of 0.17 byte for byte.
func TestOutputMatches017(t *testing.T) {
	for _, name := range []string{"async", "sync"} {
		f := newFixture(t)
		f.load(name)
		for file, args := range map[string][]string{
			".status.txt":         {"status"},
			".status.json":        {"status", "-f", "json"},
			".spec.json":          {"spec"},
			".spec-defaults.json": {"spec", "--defaults"},
		} {
			if got, want := f.mustRun("", args...), string(testdata(t, name+file)); got != want {
				t.Errorf("%s: stolonctl %q printed\n%s\nwant\n%s", name, args, got, want)
			}
		}
		if got := f.mustRun("", "status", "--format=text"); got != string(testdata(t, name+".status.txt")) {
			t.Errorf("%s: status --format=text printed\n%s", name, got)
		}
	}
}

// Scripts decide by the exit code and the beginning of the error whether to create a cluster.
func TestErrorsWithoutClusterDataMatch017(t *testing.T) {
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
		{"promote --dry-run", none, noSpec, format, invalid},
		{
			"failkeeper k", "cannot get cluster data: " + none, noSpec, "cannot get cluster data: " + format,
			"cannot get cluster data: " + invalid,
		},
		{
			"removekeeper k", "cannot get cluster data: " + none, noSpec, "cannot get cluster data: " + format,
			"cannot get cluster data: " + invalid,
		},
		{"clusterdata read", none, "no cluster clusterdata available", format, ""},
		{"switchover -y", none, noSpec, format, invalid},
	}
	for _, tt := range tests {
		for data, want := range map[string]string{
			"": tt.none, "null": tt.none, `{"formatVersion":1}`: tt.noCluster, `{"formatVersion":2}`: tt.format,
			`{"formatVersion":1,"cluster":{"spec":{}}}`: tt.wrong,
		} {
			if want == "" {
				continue // invalid data is printed, so that it can be repaired
			}
			f := newFixture(t)
			if data != "" {
				f.put(f.store.Raw().ClusterDataKey(), data)
			}
			r := f.run("", strings.Fields(tt.command)...)
			isWantedLine := strings.HasPrefix(r.stderr, want) && strings.Count(r.stderr, "\n") == 1
			if r.code != 1 || r.stdout != "" || !isWantedLine {
				t.Errorf("stolonctl %s with cluster data %q: exit code %d, stdout %q, stderr %q; want 1 and %q", tt.command, data,
					r.code, r.stdout, r.stderr, want)
			}
			if want == tt.none && (!strings.Contains(r.stderr, `"bench"`) || !strings.Contains(r.stderr, "stolonctl init")) {
				t.Errorf("stolonctl %s says %q, which doesn't help", tt.command, r.stderr)
			}
		}
	}
	f := newFixture(t)
	if out := f.mustRun("", "status", "-f", "json"); out != "{}\n" {
		t.Errorf("status -f json without cluster data printed %q", out)
	}
}

// 0.17 drops unknown fields from the spec. stolonctl shows them and writes them back, unless it has removed them
// itself.
func TestFieldsDroppedBy017AreRestored(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	f.mustRun("", "update", "-p", `{"fastFailover":false}`)
	old := func() {
		cd := f.data()
		cd.Cluster.Spec.FastFailover = nil
		f.put(f.store.Raw().ClusterDataKey(), string(store.Encode(cd)))
	}
	old()
	if out := f.mustRun("", "spec"); !strings.Contains(out, `"fastFailover": false`) {
		t.Errorf("spec printed %s", out)
	}
	if out := f.mustRun("", "status"); !strings.Contains(out, "a program of 0.17 has removed fastFailover") {
		t.Errorf("status printed %s", out)
	}
	f.mustRun("", "update", "-p", `{"maxStandbys":3}`)
	if f := f.data().Cluster.Spec.FastFailover; f == nil || *f {
		t.Errorf("after another update fastFailover is %v", f)
	}
	f.mustRun("", "update", "-p", `{"fastFailover":null}`)
	if out := f.mustRun("", "spec"); strings.Contains(out, "fastFailover") {
		t.Errorf("after its removal spec printed %s", out)
	}
	f.mustRun("", "update", "-p", `{"fastFailover":false}`)
	f.mustRun("", "init", "-y", "--replace")
	old()
	if out := f.mustRun("", "spec"); strings.Contains(out, "fastFailover") {
		t.Errorf("the spec of a new cluster has the old one's: %s", out)
	}
}

func TestInputErrorsMatch017(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	dir := t.TempDir()
	f.stdin = iotest.ErrReader(errors.New("broken"))
	f.mustFail("cannot read from stdin: broken", "", "init", "-f", "-")
	f.mustFail("cannot read from stdin: broken", "", "update", "-f", "-")
	f.mustFail("error while reading data: broken", "", "clusterdata", "write")
	f.mustFail("error while reading data: read "+dir, "", "clusterdata", "write", "-f", dir)
	f.mustFail("cannot read file: open "+dir+"/none", "", "clusterdata", "write", "-f", dir+"/none")
	f.openErr = errors.New("cannot create kv store: x")
	f.mustFail("cannot create kv store: x", "", "status")
	f.mustFail("failed to create new store cannot create kv store: x", "", "clusterdata", "write")
}
