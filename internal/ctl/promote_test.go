package ctl

import (
	"bytes"
	"context"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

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

// 0.17 promotes in both ways without looking at the other site, and its scripts rely on that.
func TestPromotionBesideStreamingPrimaryWarns(t *testing.T) {
	for _, args := range [][]string{{"promote", "--yes"}, {"update", "--patch", `{"role":"master"}`}} {
		f := newFixture(t)
		f.loadStandbyCluster()
		cd := f.data()
		cd.Cluster.Status.Demotion = nil
		f.put(f.store.Raw().ClusterDataKey(), string(store.Encode(cd)))
		f.markStreaming(cd.Master().Spec.KeeperUID)

		for _, dryRun := range []bool{true, false} {
			r := f.run("", append(args, "--dry-run="+strconv.FormatBool(dryRun))...)
			promoted := f.data().Cluster.Spec.Settings().Role == cluster.RoleMaster
			if promoted == dryRun || !containsAll(r.stderr, "BOTH SITES ACCEPT WRITES") || (promoted && r.stdout != "") {
				t.Errorf("stolonctl %q, dry run %t: %+v, promoted: %t", args, dryRun, r, promoted)
			}
		}
	}
}

// loadStandbyCluster fills the store with a standby cluster of this version.
func (f *fixture) loadStandbyCluster() {
	f.t.Helper()
	f.loadUpgraded(true)
	cd := f.data()
	cd.Cluster.Status.Upgrade = nil
	upstream := &cluster.StandbySettings{PrimaryConninfo: "host=other"}
	cd.Demote(&cluster.StandbyConfig{StandbySettings: upstream}, cluster.Token{})
	master := cd.Master().Spec
	master.Role, master.FollowConfig = cluster.RoleStandby, &cluster.FollowConfig{Type: cluster.FollowExternal}
	f.put(f.store.Raw().ClusterDataKey(), string(store.Encode(cd)))
}

// See protocol.md W6.
func TestPromotionWithToken(t *testing.T) {
	verified := cluster.Result{State: cluster.OperationSucceeded}
	refused := cluster.Result{State: cluster.OperationFailed, Reason: "foreign"}
	replaying := cluster.Result{State: cluster.OperationStarted, Reason: "replaying"}
	unconfirmed := cluster.Result{
		State: cluster.OperationStarted, Reason: "no answer", Unconfirmed: true, CommitsAtRisk: "the last commits",
	}
	for name, tt := range map[string]struct {
		result      cluster.Result
		answer      string
		afterKill   bool // of an earlier command, whose operation has yet to expire
		interrupted bool
		yes         bool
		want        cluster.Role
		stderr      string
	}{
		"verified":                 {result: verified, want: cluster.RoleMaster},
		"repeated after a kill":    {result: verified, afterKill: true, want: cluster.RoleMaster, stderr: "in progress"},
		"refused":                  {result: refused, answer: "yes\n", want: cluster.RoleStandby, stderr: "not promoted"},
		"confirmed, not replayed":  {result: replaying, answer: "yes\n", want: cluster.RoleStandby, stderr: "not promoted"},
		"unconfirmed and accepted": {result: unconfirmed, answer: "yes\n", want: cluster.RoleMaster, stderr: "last commits"},
		"unconfirmed and declined": {result: unconfirmed, answer: "no\n", want: cluster.RoleStandby, stderr: "failover"},
		"unconfirmed with --yes":   {result: unconfirmed, yes: true, want: cluster.RoleStandby, stderr: "not promoted"},
		"unconfirmed and interrupted": {
			result: unconfirmed, answer: "yes\n", interrupted: true, want: cluster.RoleStandby, stderr: "not promoted",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				f.loadStandbyCluster()
				cd := f.data()
				op := cluster.Operation{ID: "0badcafe", Kind: cluster.OpVerifyToken, Target: cd.TargetOf(cd.Master())}
				f.updateKeeperInfo(op.Target.KeeperUID, func(info *cluster.KeeperInfo) {
					info.Results = info.Results.With(op, tt.result)
				})
				if tt.afterKill {
					op.ID = "earlier"
					f.daemons.Go(func() {
						_ = f.store.Execute(t.Context(), op, 5*time.Second, func(store.Progress) bool { return false })
					})
					synctest.Wait()
				}
				if tt.interrupted {
					f.signals = func() (context.Context, func()) {
						ctx, interrupt := context.WithCancel(t.Context())
						time.AfterFunc(time.Second, interrupt)
						return ctx, interrupt
					}
				}

				r := f.run(tt.answer, "promote", "--timeout=10s", "--token", "7-1-0/3000028-5f0c21d7",
					"--yes="+strconv.FormatBool(tt.yes))
				if got := f.data().Cluster.Spec.Settings().Role; got != tt.want || !containsAll(r.stderr, tt.stderr) {
					t.Errorf("got role %s after %+v, want %s and %q", got, r, tt.want, tt.stderr)
				}
				if f.data().Cluster.Status.Demotion == nil {
					t.Error("the last demotion was dropped, so a former master that is still down can't rejoin")
				}
			})
		})
	}
}
