//go:build integration

package integration

import (
	"os"
	"testing"

	"stolon/tests/lib/harness"
)

// In a pod an empty volume is a new one. Elsewhere it may be an unmounted disk, so an operator decides.
func TestStandbyWithEmptyVolumeIsRebuilt(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 3, Proxies: 1, Spec: harness.FastSpec(harness.Spec{"synchronousReplication": true}),
	})
	c.Proxies[0].SQL().Query("create table kept as select 1")

	for _, apiServer := range []string{"127.0.0.1", ""} {
		c.AwaitSynchronous(waitTimeout)
		k := c.SyncStandby()
		k.Stop()
		if err := os.RemoveAll(k.DataDir); err != nil {
			t.Fatal(err)
		}
		k.Env = []string{"KUBERNETES_SERVICE_HOST=" + apiServer}
		k.Start()

		if apiServer == "" {
			awaitProblem(t, c, "is missing or incomplete", "stolonctl reinit "+k.UID)
			c.Ctl("reinit", "--yes", k.UID)
		}
		k.SQL().AwaitQuery(2*waitTimeout, "table kept", "1")
		c.AwaitHealthy(2*waitTimeout, 3)
	}
}
