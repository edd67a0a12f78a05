package status

import (
	"strings"

	"stolon/internal/event"
)

// These actions say what to do with a process, but have no command, which would depend on how it is deployed.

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
