package status

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// Location is where a process runs. Its methods return the actions by which an operator manages the
// process there. They are the only source of commands for systemd, Docker or Kubernetes. An action has no
// command if none is known to work, as for a process that was started by hand or runs 0.17.
type Location struct {
	kind       ProcessKind
	supervisor cluster.Supervisor
	host       string // the address of a keeper; "" if unknown
}

// supervisors has the supervisor of each process that has published one.
type supervisors map[Process]cluster.Supervisor

// shellWord matches the names that may be part of a command, which operators paste into a shell.
var shellWord = regexp.MustCompile(`^(\w[\w.@:-]*)?$`)

func supervisorsOf(in Input) supervisors {
	all := supervisors{}
	add := func(kind ProcessKind, uid string, s cluster.Supervisor) {
		if !shellWord.MatchString(s.Name) || !shellWord.MatchString(s.Namespace) {
			s = cluster.Supervisor{Kind: s.Kind}
		}
		if s.Kind != "" {
			all[Process{kind, uid}] = s
		}
	}

	for uid, info := range in.Keepers {
		add(KindKeeper, uid, info.Supervisor)
	}
	for uid, info := range in.Sentinels {
		add(KindSentinel, uid, info.Supervisor)
	}
	for uid, info := range in.Proxies {
		add(KindProxy, uid, info.Supervisor)
	}
	return all
}

// lookup returns the supervisor of p. If p has published none, or its info has expired, it is assumed to be
// deployed like another process, preferably one of its kind.
func (all supervisors) lookup(p Process) cluster.Supervisor {
	if s, ok := all[p]; ok {
		return s
	}
	if len(all) == 0 {
		return cluster.Supervisor{}
	}

	others := slices.SortedFunc(maps.Keys(all), func(a, b Process) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.UID, b.UID))
	})
	sameKind := slices.IndexFunc(others, func(other Process) bool { return other.Kind == p.Kind })
	similar := all[others[max(sameKind, 0)]]
	similar.Name = ""
	return similar
}

// resolve returns where a process runs. address is host:port of a keeper, or "".
func (all supervisors) resolve(kind ProcessKind, uid, address string) Location {
	host := address[:max(strings.LastIndex(address, ":"), 0)]
	return Location{kind: kind, supervisor: all.lookup(Process{kind, uid}), host: host}
}

// Locate returns where a process runs. Without a uid it stands for any process of that kind.
func (rep Report) Locate(kind ProcessKind, uid string) Location {
	for _, k := range rep.Keepers {
		if kind == KindKeeper && k.UID == uid {
			return k.Location
		}
	}
	return rep.supervisors.resolve(kind, uid, "")
}

// inspect returns how to find out whether the process is running.
func (l Location) inspect() event.Action {
	action := event.Action{Do: "see whether it is running" + l.where()}
	switch l.supervisor.Kind {
	case cluster.Systemd:
		action.Command = "systemctl status " + l.unit()
	case cluster.Container:
		action.Command = "docker ps --all"
		if l.supervisor.Name != "" {
			action.Command += " --filter id=" + l.supervisor.Name
		}
	case cluster.Pod:
		action.Command = l.kubectl("get pod " + l.pods() + " -o wide")
	default:
		action.Command = "pgrep -a " + l.program()
	}
	return action
}

// start returns how to start a process that has exited.
func (l Location) start() event.Action {
	do := "start it" + l.where()
	switch l.supervisor.Kind {
	case cluster.Systemd:
		return event.Action{Do: do, Command: "systemctl start " + l.unit()}
	case cluster.Container:
		return event.Action{Do: do, Command: "docker start " + l.container()}
	case cluster.Pod:
		return l.describePods("see why Kubernetes has not started it again")
	}
	return event.Action{Do: do + ", with the same command line as before"}
}

// Disable returns how to stop the process so that nothing starts it again.
func (l Location) Disable() event.Action {
	do := "stop it permanently" + l.where()
	switch l.supervisor.Kind {
	case cluster.Systemd:
		return event.Action{Do: do, Command: "systemctl disable --now " + l.unit()}
	case cluster.Container:
		return event.Action{Do: do, Command: "docker stop -t 120 " + l.container() + " && docker rm " + l.container()}
	case cluster.Pod:
		return event.Action{Do: "scale down the StatefulSet or Deployment of its pod"}
	}
	return event.Action{Do: "terminate its process" + l.where() + " with SIGTERM, and remove it from whatever starts it"}
}

// showLog returns an action with the given purpose that shows the log of the process.
func (l Location) showLog(do string) event.Action {
	switch l.supervisor.Kind {
	case cluster.Systemd:
		return event.Action{Do: do + l.where(), Command: "journalctl -u " + l.unit()}
	case cluster.Container:
		return event.Action{Do: do + l.where(), Command: "docker logs " + l.container()}
	case cluster.Pod:
		return event.Action{Do: do, Command: l.kubectl("logs " + l.pods() + " --tail 200")}
	}
	return event.Action{Do: do + l.where() + " (the standard error of " + l.program() + ")"}
}

// exec returns an action with the given purpose that runs command in the process's file system.
func (l Location) exec(do, command string) event.Action {
	switch l.supervisor.Kind {
	case cluster.Container:
		command = "docker exec " + l.container() + " " + command
	case cluster.Pod:
		command = l.kubectl("exec " + cmp.Or(l.supervisor.Name, "POD") + " -- " + command)
	}
	return event.Action{Do: do + l.where(), Command: command}
}

// listChildren returns how to see which programs a keeper is running.
func (l Location) listChildren() event.Action {
	const do = "see what it is doing"
	if l.supervisor.Kind == cluster.Container {
		// The keeper's image has no ps.
		return event.Action{Do: do + l.where(), Command: "docker top " + l.container()}
	}
	return l.exec(do, "ps -eHo etime,args")
}

// addReplica returns how to run a second process of this kind.
func (l Location) addReplica() event.Action {
	const do = "start a second one on another machine"
	switch l.supervisor.Kind {
	case cluster.Systemd:
		return event.Action{Do: do, Command: "systemctl start " + l.unit()}
	case cluster.Pod:
		return event.Action{Do: "scale its Deployment to two replicas"}
	}
	return event.Action{Do: do}
}

// restartAny returns what to do if no process of this kind works.
func (l Location) restartAny() event.Action {
	const do = "start one, also if it hangs"
	switch l.supervisor.Kind {
	case cluster.Systemd:
		return event.Action{Do: do, Command: "systemctl restart " + l.unit()}
	case cluster.Container:
		return event.Action{Do: do, Command: "docker restart " + l.container()}
	case cluster.Pod:
		return l.describePods("see why none of their pods is ready")
	}
	return event.Action{Do: "start " + l.program() + "; if one hangs, terminate it first"}
}

// inspectAll returns how to list the processes of all kinds.
func (l Location) inspectAll() event.Action {
	const do = "see whether the processes are running"
	switch l.supervisor.Kind {
	case cluster.Systemd:
		return event.Action{Do: do, Command: "systemctl status 'stolon-*'"}
	case cluster.Container:
		return event.Action{Do: do, Command: "docker ps --all"}
	case cluster.Pod:
		return event.Action{Do: do, Command: l.kubectl("get pod -o wide")}
	}
	return event.Action{Do: do, Command: "pgrep -a stolon-"}
}

func (l Location) describePods(do string) event.Action {
	return event.Action{Do: do, Command: l.kubectl("describe pod " + l.pods())}
}

// where returns the words, with a leading space, that name the machine on which a command is to be run.
func (l Location) where() string {
	switch {
	case l.supervisor.Kind == cluster.Pod:
		return "" // kubectl works anywhere
	case l.supervisor.Kind == cluster.Container || l.host == "":
		return " on its machine" // the address of a container is not that of its machine
	}
	return " on " + l.host
}

func (l Location) program() string { return "stolon-" + string(l.kind) }

func (l Location) unit() string { return cmp.Or(l.supervisor.Name, l.program()) }

func (l Location) container() string { return cmp.Or(l.supervisor.Name, "CONTAINER") }

// pods returns the arguments of kubectl that select the pod, or else all pods of its kind, by the label
// that the chart and the manifests of 0.17 have in common.
func (l Location) pods() string { return cmp.Or(l.supervisor.Name, "-l component="+l.program()) }

func (l Location) kubectl(args string) string {
	if l.supervisor.Namespace == "" {
		return "kubectl " + args
	}
	return "kubectl -n " + l.supervisor.Namespace + " " + args
}
