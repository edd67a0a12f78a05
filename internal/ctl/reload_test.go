package ctl

import (
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/store"
)

func TestAReloadIsDoneWhenTheKeeperSaysSo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.load("async")
		b.fails("name a keeper, or use --all", "", "reload")
		b.fails("name a keeper, or use --all", "", "reload", "--all", "keeper0")
		b.fails("not reloaded: keeper keeper9 has no PostgreSQL", "", "reload", "keeper9")
		b.fails("not reloaded: keeper keeper0 is not running, or its version doesn't support this", "", "reload", "keeper0")
		b.modern()
		if r := b.run("", "reload", "keeper0"); r.code != 1 || !strings.Contains(r.errout, "keeper0: not reloaded: its keeper has not answered within 30s") {
			t.Errorf("reload without an answer: %+v", r)
		}
		go b.answerReload("keeper0")
		if r := b.run("", "reload", "keeper0"); r.code != 0 || !strings.HasSuffix(r.out, "keeper0: reloaded\n") || r.errout != "keeper0: work_mem is refused\n" {
			t.Errorf("reload says %+v", r)
		}
	})
}

func (b *bench) answerReload(keeper string) {
	for ch := range b.store.Watch(b.t.Context(), b.store.OperationKey(cluster.OpReload)) {
		for _, kv := range ch.Puts {
			var req cluster.Operation
			if err := json.Unmarshal(kv.Value, &req); err != nil || b.data().DBs[req.Target.DBUID].Spec.KeeperUID != keeper {
				b.t.Errorf("asked for %+v, %v", req, err)
			}
			b.put(b.store.KeeperKey(keeper), string(store.Encode(cluster.KeeperInfo{UID: keeper, Results: cluster.Results{cluster.OpReload: {ID: req.ID}}, Problems: []event.Problem{{Text: "work_mem is refused"}}})))
			return
		}
	}
}
