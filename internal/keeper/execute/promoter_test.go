package execute

import (
	"errors"
	"testing"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/cluster/clustertest"
	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/monitor"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/log"
	"stolon/internal/mono"
	"stolon/internal/store"
	memorystore "stolon/internal/store/kv/memory"
)

// The new timeline is the current one plus 1, which is unknown without a sample.
func TestInstanceWithoutSampleIsNotPromoted(t *testing.T) {
	// The promoter has no postmaster and no store, so any attempt to promote would panic.
	p := &promoter{monitor: monitor.New(monitor.Options{Transitions: log.NewTransitions(zap.NewNop(), mono.Now)}, 0)}
	step := reconcile.Promote{DB: &cluster.DB{UID: "db1"}, Phase: reconcile.CreateTimeline}
	if err := p.promote(t.Context(), reconcile.Input{}, step); err == nil {
		t.Error("promote succeeded, want an error")
	}
}

// The step of a master that has just been replaced may not have been canceled yet.
func TestReplacedMasterDoesNotRegisterTimeline(t *testing.T) {
	ctx, mode := t.Context(), cluster.InitNew
	cd := cluster.New("cluster1", &cluster.Spec{InitMode: &mode}, time.Time{})
	cd.Cluster.Status = cluster.ClusterStatus{Phase: cluster.Normal, Master: "db2"}
	for db, keeper := range map[string]string{"db1": "keeper1", "db2": "keeper2"} {
		cd.DBs[db] = &cluster.DB{UID: db, Generation: 1, Spec: &cluster.DBSpec{KeeperUID: keeper, Role: cluster.RoleMaster}}
	}
	client := store.NewClient(memorystore.New().Client("test", nil), "stolon/cluster", "c")
	if _, err := client.PutClusterData(ctx, clustertest.Complete(cd), 0); err != nil {
		t.Fatal(err)
	}
	reader := clusterview.New(clusterview.Options{
		Transitions: log.NewTransitions(zap.NewNop(), mono.Now), Store: client, KeeperUID: "keeper1",
	})
	if err := reader.ReadClusterData(ctx); err != nil || reader.View().DB() == nil {
		t.Fatalf("read the cluster data: error %v, db %v", err, reader.View().DB())
	}

	registry := &timelineRegistry{reader: reader}
	if err := registry.addMasterAsCreator(ctx, "cluster1", 3, "db1"); !errors.Is(err, clusterview.ErrStepObsolete) {
		t.Errorf("registration by a replaced master = %v, want %v", err, clusterview.ErrStepObsolete)
	}
}
