package ctl

import (
	"strings"
	"testing"
	"testing/synctest"

	"stolon/internal/cluster"
)

func TestDryRunListsWhatIsLostWithTheMaster(t *testing.T) {
	tests := map[string]struct {
		inventories map[string]cluster.Inventory // by keeper; keeper1 has the master
		want        string
	}{
		"nothing": {
			map[string]cluster.Inventory{"keeper1": {}},
			"No replication slot or unlogged table will be lost.\n",
		},
		"slots that the successor lacks": {
			map[string]cluster.Inventory{"keeper1": {Slots: []string{"a", "b"}}, "keeper0": {SyncedSlots: []string{"a"}}},
			"- replication slots: b\n",
		},
		"the successor doesn't answer": {
			map[string]cluster.Inventory{"keeper1": {Slots: []string{"a", "b"}}},
			"- replication slots: a, b\n",
		},
		"the master doesn't answer": {nil, "could not be listed: keeper keeper1 has not answered within 4s\n"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				f.load("async")
				f.upgradeProcesses()
				op := cluster.Operation{ID: "0badcafe", Kind: cluster.OpInventory}
				for _, uid := range []string{"keeper0", "keeper1"} {
					f.updateKeeperInfo(uid, func(info *cluster.KeeperInfo) {
						info.Protocol = cluster.CurrentProtocol
						if inventory, ok := tt.inventories[uid]; ok {
							result := cluster.Result{State: cluster.OperationSucceeded, Inventory: inventory}
							info.Results = info.Results.With(op, result)
						}
					})
				}

				got := f.mustRun("", "switchover", "--dry-run", "--to", "keeper0")
				if !strings.HasSuffix(got, tt.want) {
					t.Errorf("got %q, want the suffix %q", got, tt.want)
				}
			})
		})
	}
}
