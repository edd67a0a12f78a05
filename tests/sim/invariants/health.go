package invariants

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
	"stolon/tests/sim/world"
)

// Healthy returns nil if the cluster has a routed master and all its standbys (I10), and otherwise
// what is missing.
func Healthy(w *world.World) error {
	cd := w.ClusterData()
	if cd == nil || cd.Cluster.Status.Phase != cluster.Normal {
		return errors.New("the cluster is not initialized")
	}
	master := cd.Master()
	if master == nil || cd.Proxy.Spec.MasterDBUID != master.UID {
		return errors.New("the proxies are not routed to a master")
	}
	if isStandbyCluster(cd) {
		return allStreaming(w)
	}

	primary := w.Host(master.Spec.KeeperUID).Instance.State()
	if !primary.Ready || !primary.Primary {
		return errors.New("the master is not running as a primary")
	}
	streaming, primaries := 0, 0
	for _, h := range w.Hosts() {
		state := h.Instance.State()
		// On another timeline it still streams from the external primary.
		if state.Streaming && state.Timeline == primary.Timeline {
			streaming++
		}
		if state.Primary {
			primaries++
		}
	}

	switch want := wantedStandbys(w); {
	case streaming < want:
		return fmt.Errorf("%d of %d standbys are streaming", streaming, want)
	case primaries > 1:
		return fmt.Errorf("%d primaries are running", primaries)
	case master.Spec.SynchronousReplication && want > 0 && len(world.InSync(master)) == 0:
		return errors.New("no standby is in sync")
	}
	return nil
}

func allStreaming(w *world.World) error {
	for _, h := range w.Hosts() {
		onlyRestores := w.Config.ExternalSource == world.ArchiveOnly && h.Keeper == w.MasterKeeper()
		switch state := h.Instance.State(); {
		case state.Primary:
			return fmt.Errorf("%s runs a primary", h.Keeper)
		case !state.Ready || !(state.Streaming || onlyRestores):
			return fmt.Errorf("%s is not streaming", h.Keeper)
		}
	}
	return nil
}

func wantedStandbys(w *world.World) int {
	return min(int(w.ClusterData().Cluster.Spec.Settings().MaxStandbysPerSender), w.Config.Keepers-1)
}

func isConverged(db *cluster.DB) bool {
	return db.Status.Healthy && db.Status.CurrentGeneration == db.Generation
}

// Converged returns nil if the cluster is healthy and matches its spec in every detail (I12), and
// otherwise the first difference.
func Converged(w *world.World) error {
	for _, check := range []func(*world.World) error{
		Healthy, topologyConverged, syncListConverged, processesConverged, instancesConverged, noComplaints,
	} {
		if err := check(w); err != nil {
			return err
		}
	}
	return nil
}

func standbysOf(cd *cluster.ClusterData) []string {
	return slices.DeleteFunc(cluster.SortedKeys(cd.DBs), func(uid string) bool { return uid == cd.Master().UID })
}

func topologyConverged(w *world.World) error {
	cd := w.ClusterData()
	master, standbys := cd.Master(), standbysOf(cd)
	for _, uid := range cluster.SortedKeys(cd.DBs) {
		if !isConverged(cd.DBs[uid]) {
			return fmt.Errorf("db %s is unhealthy or has not applied its generation", uid)
		}
	}
	for _, uid := range standbys {
		if follow := cd.DBs[uid].Spec.FollowConfig; follow == nil || follow.DBUID != master.UID {
			return fmt.Errorf("db %s does not follow the master", uid)
		}
	}

	want := wantedStandbys(w)
	if len(standbys) < want || len(standbys) > max(want, len(master.Spec.SynchronousStandbys)) {
		return fmt.Errorf("there are %d standbys, want %d", len(standbys), want)
	}
	if !cluster.SameSet(master.Spec.Followers, standbys) {
		return fmt.Errorf("the master's followers are %v, want %v", master.Spec.Followers, standbys)
	}
	return nil
}

func syncListConverged(w *world.World) error {
	cd := w.ClusterData()
	settings, master := cd.Cluster.Spec.Settings(), cd.Master()
	listed := master.Spec.SynchronousStandbys
	if !settings.Synchronous() {
		if master.Spec.SynchronousReplication || len(listed) > 0 {
			return fmt.Errorf("replication is still synchronous, with %v", listed)
		}
		return nil
	}

	capable := slices.DeleteFunc(standbysOf(cd), func(uid string) bool {
		return cd.DBs[uid].Spec.KeeperUID == w.Config.NeverSynchronous
	})
	want := min(int(settings.MaxSynchronousStandbys), len(capable))
	if inSync := master.Status.SynchronousStandbys; len(listed) != want || !cluster.SameSet(listed, inSync) {
		return fmt.Errorf("%v are synchronous and %v in sync, want %d of each", listed, inSync, want)
	}
	hasPlaceholder := len(master.Spec.ExternalSynchronousStandbys) > 0
	if needsPlaceholder := len(listed) < int(settings.MinSynchronousStandbys); hasPlaceholder != needsPlaceholder {
		return fmt.Errorf("the external synchronous standbys are %v", master.Spec.ExternalSynchronousStandbys)
	}
	return nil
}

func processesConverged(w *world.World) error {
	cd := w.ClusterData()
	var running []string
	for _, proxy := range w.Processes(world.Proxy) {
		running = append(running, proxy.UID)
	}
	if enabled := cd.Proxy.Spec.EnabledProxies; !cluster.SameSet(enabled, running) {
		return fmt.Errorf("the enabled proxies are %v, want %v", enabled, running)
	}

	for _, uid := range cluster.SortedKeys(cd.Keepers) {
		status := cd.Keepers[uid].Status
		if !status.Healthy || status.ForceFail || status.Ended != "" {
			return fmt.Errorf("the status of %s is %+v", uid, status)
		}
		if id := w.Process(uid).ID; status.BootUUID != id {
			return fmt.Errorf("%s is registered, want %s", status.BootUUID, id)
		}
	}
	return nil
}

// instancesConverged compares the instances with the cluster data.
func instancesConverged(w *world.World) error {
	cd := w.ClusterData()
	for _, uid := range cluster.SortedKeys(cd.DBs) {
		status, state := cd.DBs[uid].Status, w.Host(cd.DBs[uid].Spec.KeeperUID).Instance.State()
		if status.TimelineID != state.Timeline || status.XLogPos == 0 || status.XLogPos > state.Position {
			return fmt.Errorf("db %s is recorded at %s on timeline %d, but is at %s on timeline %d",
				uid, status.XLogPos, status.TimelineID, state.Position, state.Timeline)
		}
	}

	master := cd.Master()
	instance := w.Host(master.Spec.KeeperUID).Instance
	state := instance.State()
	if !state.AdmitsUsers {
		return errors.New("the master rejects users")
	}
	var wantSlots []string
	for _, uid := range standbysOf(cd) {
		wantSlots = append(wantSlots, conf.SlotName(uid))
		listed := slices.Contains(master.Spec.SynchronousStandbys, uid)
		if listed != strings.Contains(state.SyncNames, conf.ApplicationName(uid)) {
			return fmt.Errorf("synchronous_standby_names is %q, want %v", state.SyncNames, master.Spec.SynchronousStandbys)
		}
	}

	for _, db := range cd.DBs {
		var want []string // a standby may still have to drop the slots from its time as the master
		if db == master {
			want = wantSlots
		}
		if err := hasSlots(w, db.Spec.KeeperUID, want); err != nil {
			return err
		}
	}
	return nil
}

// hasSlots checks the replication slots of a keeper's instance.
func hasSlots(w *world.World, keeper string, want []string) error {
	slots, err := w.Host(keeper).Instance.Client().Slots(w.Context())
	if err != nil {
		return fmt.Errorf("list the slots of %s: %w", keeper, err)
	}
	var names []string
	for _, slot := range slots {
		names = append(names, slot.Name)
	}
	if !cluster.SameSet(names, want) {
		return fmt.Errorf("%s has the slots %v, want %v", keeper, names, want)
	}
	return nil
}

// noComplaints checks that no process reports anything that could still lead to a change.
func noComplaints(w *world.World) error {
	state, master := w.Store.State(), w.ClusterData().Cluster.Status.Master
	for _, uid := range cluster.SortedKeys(state.Keepers) {
		if state.Suspicions[uid].DB == master {
			return fmt.Errorf("%s suspects the master", uid)
		}
		if report := state.Keepers[uid].PostgresState; report != nil && len(report.Stages.States()) > 0 {
			return fmt.Errorf("%s reports a stall: %+v", uid, report.Stages)
		}
		if len(state.Keepers[uid].DegradedDisks) > 0 {
			return fmt.Errorf("%s reports a degraded disk", uid)
		}
	}
	if state.Switchover != nil {
		return errors.New("a switchover is in progress")
	}
	for _, uid := range cluster.SortedKeys(state.Proxies) {
		if state.Proxies[uid].Refused == master {
			return fmt.Errorf("proxy %s reports that the master refuses connections", uid)
		}
	}
	if problems := state.Sentinels[w.Store.Leader()].Problems; len(problems) > 0 {
		return fmt.Errorf("the leading sentinel reports problems: %v", problems)
	}
	return nil
}

// HistoryComplete returns nil if the history has all events that keepers have published for it.
func HistoryComplete(w *world.World) error {
	state := w.Store.State()
	var events []cluster.HistoryEntry
	for _, uid := range cluster.SortedKeys(state.Keepers) {
		events = append(events, state.Keepers[uid].Events...)
	}
	// All at once, because an event is not merged into a full history if it would evict another keeper's.
	if _, changed := state.History().Merge(events); changed {
		return fmt.Errorf("the history lacks some of the keepers' events: %+v", events)
	}
	return nil
}

// LacksSuccessor reports whether the leader has published that no keeper could replace the master.
func LacksSuccessor(w *world.World) bool {
	verdicts := w.Store.State().Sentinels[w.Store.Leader()].Verdicts
	return verdicts != nil && len(verdicts.Candidates) == 0
}
