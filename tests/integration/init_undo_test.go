//go:build integration

package integration

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"stolon/tests/lib/harness"
)

// The procedure in doc/operations/runbook.md for undoing an accidental "stolonctl init".
func TestAccidentalInitIsUndone(t *testing.T) {
	t.Parallel()
	c, master := contradicted(t)
	newest := c.Ctl("clusterdata", "read")
	c.Ctl("init", "-y", "-f", c.WriteSpec(harness.FastSpec(nil)))
	c.Proxies[0].SQL().AwaitQuery(4*waitTimeout, "select to_regclass('rows') is null", "true")
	c.AwaitHealthy(2*waitTimeout, 2)

	for _, k := range c.Keepers {
		k.Stop()
	}
	rename(t, master.DataDir, "postgres", "postgres.mistake")
	rename(t, master.DataDir, "postgres.aside", "postgres")
	var before struct{ Cluster struct{ Spec map[string]any } }
	if err := json.Unmarshal([]byte(newest), &before); err != nil {
		t.Fatal(err)
	}
	spec := before.Cluster.Spec
	spec["initMode"], spec["existingConfig"] = "existing", map[string]string{"keeperUID": master.UID}
	text, err := json.Marshal(spec)
	if err != nil {
		t.Fatal(err)
	}
	if _, stderr, code := c.RunCtl(string(text), "init", "--yes", "--file", "-"); code != 0 {
		t.Fatal(stderr)
	}
	for _, k := range c.Keepers {
		k.Start()
	}
	awaitRecovered(t, c, "1")
}

func rename(t *testing.T, dir, from, to string) {
	t.Helper()
	if err := os.Rename(filepath.Join(dir, from), filepath.Join(dir, to)); err != nil {
		t.Fatal(err)
	}
}
