package ctl

import (
	"bytes"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

func TestPromote(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	before := f.data().Cluster.Spec
	r := f.run("yes\n", "promote")
	if r.code != 0 || r.stderr != "cluster spec role already set to master\n" ||
		r.stdout != "Are you sure you want to continue? [yes/no] " {
		t.Errorf("promote of a master cluster: %+v", r)
	}
	if after := f.data().Cluster.Spec; !bytes.Equal(store.Encode(before), store.Encode(after)) {
		t.Errorf("promote of a master cluster changed the spec to %+v", after)
	}
	f.mustFail("too many arguments", "", "promote", "x")
	if out := f.mustRun("no\n", "promote"); !strings.HasSuffix(out, "exiting\n") {
		t.Errorf("promote declined printed %q", out)
	}
	f.mustRun("", "init", "-y", `{"initMode":"pitr","role":"standby","pitrConfig":{"dataRestoreCommand":"x"},`+
		`"standbyConfig":{},"pgParameters":{"archive_mode":"off"}}`)
	f.mustRun("", "promote", "--yes")
	if spec := f.data().Cluster.Spec; *spec.Role != cluster.RoleMaster || spec.StandbyConfig == nil {
		t.Errorf("promote made %+v", spec)
	}
}
