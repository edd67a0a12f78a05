package ctl

import (
	"context"
	"errors"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/store"
	"stolon/internal/store/kv/memory"
)

func TestCorruptClusterDataCanBeReplaced(t *testing.T) {
	from := newFixture(t)
	from.load("async")
	good := from.mustRun("", "clusterdata", "read")
	noSpec := strings.Replace(good, `"spec":{"keeperUID"`, `"was":{"keeperUID"`, 1)
	standby := from.data()
	for uid := range standby.DBs {
		if uid != standby.Cluster.Status.Master {
			standby.Cluster.Status.Master = uid
			break
		}
	}
	for name, damaged := range map[string]string{
		"truncated": good[:len(good)/2], "another format": `{"formatVersion":2}`, "no cluster": `{"formatVersion":1}`,
		"a db without a spec": noSpec,
		"a standby as master": string(store.Encode(standby)),
	} {
		f := newFixture(t)
		f.put(f.store.Raw().ClusterDataKey(), damaged)
		for _, args := range []string{
			"status", "spec", "update -p {}", "promote --yes", "switchover --yes", "failkeeper keeper0", "removekeeper keeper0",
		} {
			r := f.run("", strings.Fields(args)...)
			text := r.stderr + r.stdout
			explained := strings.Contains(text, `"stolonctl clusterdata write --yes"`) ||
				strings.Contains(text, `run "stolonctl init"`)
			if name == "another format" { // a newer one, which no command repairs
				explained = !explained && strings.Contains(text, "upgrade this program")
			}
			if !explained {
				t.Errorf("%s: stolonctl %s says %q, want how it is repaired", name, args, text)
			}
		}
		f.mustFail("", "", "switchover", "--yes")
		f.mustFail("", "", "failkeeper", "keeper0")
		f.mustFail("WARNING: cluster data already available use --yes to override", good, "clusterdata", "write")
		out := f.mustRun(good, "clusterdata", "write", "--yes")
		if !strings.HasPrefix(out, "WARNING: The current cluster data will be removed\n") ||
			f.mustRun("", "clusterdata", "read") != good {
			t.Errorf("%s: clusterdata write printed %s", name, out)
		}
		f.put(f.store.Raw().ClusterDataKey(), damaged)
		if f.mustRun("", "init", "--yes", "--replace"); f.data().Cluster.Status.Phase != cluster.Initializing {
			t.Errorf("%s: init made %+v", name, f.data().Cluster.Status)
		}
	}
}

func TestClusterDataWriteRejectsInvalidData(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	cd := f.data()
	cd.Cluster.Status.Master = "x"
	f.mustFail(`invalid cluster data: clusterdata validation failed: cluster.status.master: is "x", which is none of `+
		`the dbs; nothing was written`,
		string(store.Encode(cd)), "clusterdata", "write", "--yes")
	f.mustFail(`invalid cluster data: cluster.spec.sleepInterval: expected a duration`,
		`{"formatVersion":1,"cluster":{"spec":{"sleepInterval":"abc"}}}`, "clusterdata", "write", "--yes")
}

func TestClusterDataReadAndWrite(t *testing.T) {
	from, to := newFixture(t), newFixture(t)
	from.load("sync")
	data := from.mustRun("", "clusterdata", "read")
	if strings.Count(data, "\n") != 1 || data != string(store.Encode(from.data()))+"\n" {
		t.Errorf("clusterdata read printed %s", data)
	}
	pretty := from.mustRun("", "clusterdata", "read", "--pretty")
	if !strings.HasPrefix(pretty, "{\n\t\"formatVersion\": 1,\n") {
		t.Errorf("clusterdata read --pretty printed %s", pretty)
	}
	const done = "successfully wrote cluster data into the new store\n"
	if out := to.mustRun(data, "clusterdata", "write"); out != done {
		t.Errorf("clusterdata write printed %q", out)
	}
	if got := to.mustRun("", "clusterdata", "read"); got != data {
		t.Errorf("what was written is\n%s\nnot\n%s", got, data)
	}
	to.mustFail("WARNING: cluster data already available use --yes to override", data, "clusterdata", "write")
	out := to.mustRun(pretty, "clusterdata", "write", "-y", "-f", "-")
	if out != "WARNING: The current cluster data will be removed\n"+done {
		t.Errorf("clusterdata write -y printed %q", out)
	}
	for stdin, message := range map[string]string{
		"": "invalid cluster data: unexpected end of JSON input",
		"{a}": "invalid cluster data: invalid character 'a' " +
			"looking for beginning of object key string",
		"null":                             "invalid cluster data: no cluster data",
		"{}":                               "invalid cluster data: unsupported cluster data format version 0",
		`{"formatVersion":2}`:              "invalid cluster data: unsupported cluster data format version 2",
		`{"formatVersion":1}`:              "invalid cluster data: no cluster in the cluster data",
		`{"formatVersion":1,"cluster":{}}`: "invalid cluster data: no cluster spec available",
		`{"formatVersion":1,"cluster":{"spec":1}}`: "invalid cluster data: cluster.spec: expected an object",
	} {
		to.mustFail(message, stdin, "clusterdata", "write", "-y")
	}
	to.mustFail("cannot read file: open testdata/none: ", "", "clusterdata", "write", "-y", "-f", "testdata/none")

	to.hook = func(context.Context, memory.Request) error { return errors.New("injected failure") }
	for _, yes := range []string{"--yes=false", "-y"} {
		r := to.mustFail("cannot get cluster data: ", data, "clusterdata", "write", yes)
		if !strings.Contains(r.stderr, "injected failure") {
			t.Errorf("clusterdata write %s without a store: %+v", yes, r)
		}
	}
	to.hook = func(_ context.Context, r memory.Request) error {
		if r.Kind == memory.Get {
			return nil
		}
		return errors.New("injected failure")
	}
	to.mustFail("failed to write cluster data into new store: ", data, "clusterdata", "write", "-y")
}
