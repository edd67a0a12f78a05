package status

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// A remedy names a command only if it would be accepted. So the functions that return a list of actions return none
// if it would be refused; another problem then says why.

// failMaster returns how to replace the master at once.
func (b *builder) failMaster(do string) []event.Action {
	if b.report.Failover.Impossible { // also during a pause, and without a leader
		return nil
	}
	return []event.Action{{
		Do:         do,
		Command:    "stolonctl failkeeper " + b.report.Master,
		LastResort: !b.report.Failover.Synchronous && !b.report.StandbyCluster,
	}}
}

// moveMaster returns how to replace a master that still works.
func (b *builder) moveMaster() []event.Action {
	isRefused := b.verdicts.SwitchoverRefusals[""] != "" || b.verdicts.UnforcedRefusal != ""
	if b.report.Failover.Successor == "" || (isRefused && !b.report.StandbyCluster) {
		return nil
	}
	return []event.Action{{Do: "move the master to another keeper", Command: b.report.moveCommand()}}
}

// moveCommand returns the command that replaces a master that still works. A standby cluster has no switchover.
func (rep Report) moveCommand() string {
	if rep.StandbyCluster {
		return "stolonctl failkeeper " + rep.Master
	}
	return "stolonctl switchover"
}

// reinit returns the action with the command that gives the keeper's standby a new base backup.
func (b *builder) reinit(k Keeper, action event.Action) []event.Action {
	master, _ := b.report.masterKeeper()
	leaderCan := b.Pause == nil && b.report.Verdicts == Current && master.State == Running
	if !leaderCan || k.Role != Standby || b.Keepers[k.UID].Protocol.IsLegacy() {
		return nil
	}
	db := b.Data.DBOf(k.UID)
	if db.Spec.Role == cluster.RoleMaster || db.Status.CurrentGeneration == 0 { // it gets new data anyway
		return nil
	}

	action.Command = "stolonctl reinit " + k.UID
	if db.Status.Healthy && !b.hasOtherStandbys(k) { // the leader may still count on it
		action.Command = "stolonctl reinit --last-standby " + k.UID
	}
	return []event.Action{action}
}

// hasOtherStandbys reports whether enough standbys work to take the place of the keeper's.
func (b *builder) hasOtherStandbys(k Keeper) bool {
	needed := 1
	if b.settings.Synchronous() {
		needed = max(needed, int(b.settings.MinSynchronousStandbys))
	}
	for _, other := range b.report.Keepers {
		mayConfirm := !b.settings.Synchronous() || other.Sync != Async
		if other.UID != k.UID && other.Role == Standby && other.State == Streaming && other.Priority > 0 && mayConfirm {
			needed--
		}
	}
	return needed <= 0
}

// removeKeeper returns how to remove a keeper that is not the master's.
func removeKeeper(cd *cluster.ClusterData, uid, do string) []event.Action {
	if cd.Upgrade().NeedsKeeper(uid) {
		return nil
	}
	return []event.Action{{Do: do, Command: "stolonctl removekeeper " + uid}}
}

// setParameter returns how to set a parameter in pgParameters, or to remove it if value is "". PostgreSQL ignores the
// case of a name, but a patch doesn't, so it uses the spec's spelling.
func setParameter(spec *cluster.Spec, do, name, value string) event.Action {
	for _, written := range cluster.SortedKeys(spec.PGParameters) {
		if strings.EqualFold(written, name) {
			name = written
		}
	}
	encoded := "null"
	if value != "" {
		encoded = strconv.Quote(value)
	}
	return patchSpec(do, fmt.Sprintf(`{"pgParameters": {%q: %s}}`, name, encoded))
}

var plainShellWord = regexp.MustCompile(`^[\w/.,:@%+=-]+$`)

// shellWord quotes a path for a shell, if necessary.
func shellWord(path string) string {
	if plainShellWord.MatchString(path) {
		return path
	}
	return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
}

// The remaining actions say what to do with a process, but have no command, which would depend on how it is deployed.

// onHost returns an action that is to be taken on the keeper's machine.
func (k Keeper) onHost(do string) event.Action {
	host := k.Address[:max(strings.LastIndex(k.Address, ":"), 0)]
	if host == "" {
		host = "its machine"
	}
	return event.Action{Do: do + " on " + host}
}

func (k Keeper) readLog() event.Action { return k.onHost("read its log") }

func (k Keeper) listProcesses() event.Action { return k.onHost("see which programs it is running") }

// restartAny returns what to do if no process of a kind works.
func restartAny(kind ProcessKind) event.Action {
	return event.Action{Do: "start stolon-" + string(kind) + "; if one hangs, terminate it first"}
}
