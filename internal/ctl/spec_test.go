package ctl

import (
	"errors"
	"strings"
	"testing"
)

func TestSpecExplain(t *testing.T) {
	f := newFixture(t)
	f.openErr = errors.New("this needs no store")
	want := `failInterval: duration such as "1m30s", between 100ms and 8760h; default "20s"
  How long a keeper may be silent before it counts as failed. Its master is then
  replaced, unless that still serves clients. A value below twice sleepInterval
  plus the sentinels' --store-timeout counts as that sum. While the store is
  slow, the sentinel waits longer. A change takes effect at once, without a
  restart.
`
	if out := f.mustRun("", "spec", "--explain", "failinterval"); out != want {
		t.Errorf("got\n%s\nwant\n%s", out, want)
	}
	if out := f.mustRun("", "spec", "--explain", "newConfig"); strings.Count(out, "newConfig.") != 3 {
		t.Errorf("newConfig is explained by\n%s", out)
	}
	if out := f.mustRun("", "spec", "--explain", "all"); strings.Count(out, "\n\n") < 40 {
		t.Errorf("all fields are\n%s", out)
	}
	f.mustFail(`the cluster spec has no field "interval"; did you mean sleepInterval, failInterval, `, "", "spec",
		"--explain", "interval")
	f.mustFail(`the cluster spec has no field "xyz"; "stolonctl spec --explain all"`, "", "spec", "--explain", "xyz")
	if out := f.mustRun("", "spec", "--schema"); !strings.HasPrefix(out, "{\n  \"$schema\"") {
		t.Errorf("the schema is %s", out)
	}
}
