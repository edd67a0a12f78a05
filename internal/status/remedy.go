package status

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// failMaster returns the action that replaces the master at once. Like the other functions that return a list of
// actions, it returns none if the command would be refused; another problem then says why.
func (b *builder) failMaster(do string) []event.Action {
	if b.status.Failover.Impossible { // also during a pause, and without a leader
		return nil
	}
	return []event.Action{{
		Do:         do,
		Command:    b.status.failMasterCommand(),
		LastResort: !b.status.Failover.Synchronous && !b.status.StandbyCluster,
	}}
}

// failMasterCommand returns the command that marks the master's keeper as failed.
func (st Status) failMasterCommand() string { return "stolonctl failkeeper " + st.Master }

// moveMaster returns the action that replaces a master that still works.
func (b *builder) moveMaster() []event.Action {
	isRefused := b.verdicts.SwitchoverRefusals.WithoutFlags() != ""
	if b.status.Failover.Successor == "" || (isRefused && !b.status.StandbyCluster) {
		return nil
	}
	return []event.Action{{Do: "move the master to another keeper", Command: b.status.moveCommand()}}
}

// moveCommand returns the command that replaces a master that still works. A standby cluster has no switchover.
func (st Status) moveCommand() string {
	if st.StandbyCluster {
		return st.failMasterCommand()
	}
	return "stolonctl switchover"
}

// restart returns the action that restarts the keeper's PostgreSQL.
func (b *builder) restart(k Keeper) []event.Action {
	master, _ := b.status.masterKeeper()
	command := "stolonctl restart " + k.UID
	switch {
	case b.Pause != nil, b.Leader == "", !master.IsServing(), !k.IsServing():
		return nil
	case k.Role != Master:
		return []event.Action{{Do: "restart it", Command: command}}
	case b.status.StandbyCluster || len(b.moveMaster()) == 0:
		return []event.Action{{Do: "restart it without a switchover", Command: command + " --in-place"}}
	}
	return []event.Action{{Do: "restart it by a switchover, after the standbys", Command: command}}
}

// reinit returns the action with the command that gives the keeper's standby a new base backup. It returns no action
// unless the master is running, the leading sentinel would accept the command, and new data could help.
func (b *builder) reinit(k Keeper, action event.Action) []event.Action {
	master, _ := b.status.masterKeeper()
	if b.Pause != nil || master.State != Running || b.needsOtherRepair(k) {
		return nil
	}

	switch b.verdicts.Reinit[k.UID] {
	case cluster.ReinitAccepted:
		action.Command = "stolonctl reinit " + k.UID
	case cluster.ReinitOfLastStandby:
		action.Command = "stolonctl reinit --last-standby " + k.UID
	default:
		return nil
	}
	return []event.Action{action}
}

// correctTLS returns the action for an instance that doesn't start with its configuration of TLS (protocol.md K36).
func correctTLS() event.Action {
	return event.Action{Do: `correct the file that the error names, or the ssl parameters with "stolonctl update"; ` +
		"the keeper never falls back to weaker TLS, and starts PostgreSQL as soon as it can"}
}

// needsOtherRepair reports whether the keeper has a fault that new data doesn't cure, or with which its base backup
// would fail. A reinit would then only take away a standby that returns by itself once the fault is repaired.
func (b *builder) needsOtherRepair(k Keeper) bool {
	own, master := b.Keepers[k.UID], b.Keepers[b.status.Master]
	isBroken := func(d cluster.DegradedDisk) bool { return d.State != cluster.DiskFull }
	hostIsAtFault := own.HostFault != "" || b.lacksSpace(k) || slices.ContainsFunc(own.DegradedDisks, isBroken)
	cannotConnect := event.Contains(own.Problems, event.KeeperLostMaster) ||
		event.Contains(own.Problems, event.NoReplication) || event.Contains(master.Problems, event.NoWALSender)
	_, blockedBySource := b.sourceFault()
	return hostIsAtFault || cannotConnect || len(blockedBySource) > 0
}

// removeKeeper returns the action that removes a keeper other than the master's, or none if an upgrade needs the
// keeper.
func removeKeeper(cd *cluster.ClusterData, uid, do string) []event.Action {
	if cd.Upgrade().NeedsKeeper(uid) {
		return nil
	}
	return []event.Action{{Do: do, Command: "stolonctl removekeeper " + uid}}
}

// setParameter returns the action that sets a parameter in pgParameters, or removes the parameter if value is "".
// PostgreSQL ignores the case of a name, but a patch doesn't, so the patch uses the spelling in the spec.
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

// onHost returns an action that is to be taken on the keeper's machine. The action has no command, because the command
// would depend on how the keeper is deployed.
func (k Keeper) onHost(do string) event.Action {
	host, _, hasPort := strings.CutLast(k.Address, ":")
	if !hasPort || host == "" {
		host = "its machine"
	}
	return event.Action{Do: do + " on " + host}
}

func (k Keeper) readLog() event.Action { return k.onHost("read its log") }

func (k Keeper) listProcesses() event.Action {
	return k.onHost("see which programs the keeper is running")
}

// findWait returns the action for an instance that answers late. It names the causes that end by themselves.
func (k Keeper) findWait() event.Action {
	return k.onHost("look for a saturated disk, or for a command such as VACUUM FULL that has locked a system catalog,")
}

// startAny returns the action to take if no process of a kind reports. One that runs may be serving clients without the
// store, which it could not do again after a restart.
func startAny(kind ProcessKind) event.Action {
	return event.Action{Do: "start stolon-" + string(kind) + " where it doesn't run; where it does, leave it running, " +
		"and see in its log whether it reaches the store"}
}
