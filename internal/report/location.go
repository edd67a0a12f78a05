package report

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"stolon/internal/cluster"
)

// A Location is where a process runs. Its methods return the steps by which an operator manages the
// process there. They are the only source of commands for systemd, Docker or Kubernetes. A step has no
// command if none is known to work, as for a process that was started by hand or is of 0.17.
type Location struct {
	kind       Kind
	supervisor cluster.Supervisor
	host       string // the address of a keeper; "" if unknown
}

// supervisors has the supervisor of each process that has published one.
type supervisors map[Process]cluster.Supervisor

// shellWord matches the names that may be part of a command, which operators paste into a shell.
var shellWord = regexp.MustCompile(`^(\w[\w.@:-]*)?$`)

func supervisorsOf(in In) supervisors {
	all := supervisors{}
	add := func(kind Kind, uid string, s cluster.Supervisor) {
		if !shellWord.MatchString(s.Name) || !shellWord.MatchString(s.Namespace) {
			s = cluster.Supervisor{Kind: s.Kind}
		}
		if s.Kind != "" {
			all[Process{kind, uid}] = s
		}
	}

	for uid, info := range in.Keepers {
		add(KeeperKind, uid, info.Supervisor)
	}
	for uid, info := range in.Sentinels {
		add(SentinelKind, uid, info.Supervisor)
	}
	for uid, info := range in.Proxies {
		add(ProxyKind, uid, info.Supervisor)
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
func (all supervisors) resolve(kind Kind, uid, address string) Location {
	host := address[:max(strings.LastIndex(address, ":"), 0)]
	return Location{kind: kind, supervisor: all.lookup(Process{kind, uid}), host: host}
}

// Locate returns where a process runs. Without a uid it stands for any process of that kind.
func (rep Report) Locate(kind Kind, uid string) Location {
	for _, k := range rep.Keepers {
		if kind == KeeperKind && k.UID == uid {
			return k.Location
		}
	}
	return rep.supervisors.resolve(kind, uid, "")
}

// inspect returns how to find out whether the process is running.
func (l Location) inspect() Step {
	step := Step{Do: "see whether it is running" + l.where()}
	switch l.supervisor.Kind {
	case cluster.Systemd:
		step.Command = "systemctl status " + l.unit()
	case cluster.Container:
		step.Command = "docker ps --all"
		if l.supervisor.Name != "" {
			step.Command += " --filter id=" + l.supervisor.Name
		}
	case cluster.Pod:
		step.Command = l.kubectl("get pod " + l.pods() + " -o wide")
	default:
		step.Command = "pgrep -a " + l.program()
	}
	return step
}

// restart returns how to start a process that has ended.
func (l Location) restart() Step {
	do := "start it" + l.where()
	switch l.supervisor.Kind {
	case cluster.Systemd:
		return Step{do, "systemctl start " + l.unit()}
	case cluster.Container:
		return Step{do, "docker start " + l.container()}
	case cluster.Pod:
		return Step{"see why Kubernetes has not started it again", l.kubectl("describe pod " + l.pods())}
	}
	return Step{Do: do + ", with the same command line as before"}
}

// Disable returns how to stop the process so that nothing starts it again.
func (l Location) Disable() Step {
	do := "stop it for good" + l.where()
	switch l.supervisor.Kind {
	case cluster.Systemd:
		return Step{do, "systemctl disable --now " + l.unit()}
	case cluster.Container:
		return Step{do, "docker stop -t 120 " + l.container() + " && docker rm " + l.container()}
	case cluster.Pod:
		return Step{Do: "scale down the StatefulSet or Deployment of its pod"}
	}
	return Step{Do: "end its process" + l.where() + " with SIGTERM, and remove it from whatever starts it"}
}

// ShowLog returns the step do, which consists in reading the output of the process.
func (l Location) ShowLog(do string) Step {
	switch l.supervisor.Kind {
	case cluster.Systemd:
		return Step{do + l.where(), "journalctl -u " + l.unit()}
	case cluster.Container:
		return Step{do + l.where(), "docker logs " + l.container()}
	case cluster.Pod:
		return Step{do, l.kubectl("logs " + l.pods() + " --tail 200")}
	}
	return Step{Do: do + l.where() + " (the standard error of " + l.program() + ")"}
}

// Exec returns the step do, which consists in running command where it sees the files of the process.
func (l Location) Exec(do, command string) Step {
	switch l.supervisor.Kind {
	case cluster.Container:
		command = "docker exec " + l.container() + " " + command
	case cluster.Pod:
		command = l.kubectl("exec " + cmp.Or(l.supervisor.Name, "POD") + " -- " + command)
	}
	return Step{do + l.where(), command}
}

// listChildren returns how to see which programs a keeper is running.
func (l Location) listChildren() Step {
	const do = "see what it is doing"
	if l.supervisor.Kind == cluster.Container {
		return Step{do + l.where(), "docker top " + l.container()} // the keeper's image has no ps
	}
	return l.Exec(do, "ps -eHo etime,args")
}

// AddReplica returns how to run a second process of this kind.
func (l Location) AddReplica() Step {
	const do = "start a second one on another machine"
	switch l.supervisor.Kind {
	case cluster.Systemd:
		return Step{do, "systemctl start " + l.unit()}
	case cluster.Pod:
		return Step{Do: "scale its Deployment to two replicas"}
	}
	return Step{Do: do}
}

// reviveAny returns what to do if no process of this kind works.
func (l Location) reviveAny() Step {
	const do = "start one, also if it hangs"
	switch l.supervisor.Kind {
	case cluster.Systemd:
		return Step{do, "systemctl restart " + l.unit()}
	case cluster.Container:
		return Step{do, "docker restart " + l.container()}
	case cluster.Pod:
		return Step{"see why none of their pods is ready", l.kubectl("describe pod " + l.pods())}
	}
	return Step{Do: "start " + l.program() + "; if one hangs, end it first"}
}

// inspectAll returns how to list the processes of all kinds.
func (l Location) inspectAll() Step {
	const do = "see whether the processes are running"
	switch l.supervisor.Kind {
	case cluster.Systemd:
		return Step{do, "systemctl status 'stolon-*'"}
	case cluster.Container:
		return Step{do, "docker ps --all"}
	case cluster.Pod:
		return Step{do, l.kubectl("get pod -o wide")}
	}
	return Step{do, "pgrep -a stolon-"}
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
