package daemon

import (
	"cmp"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strconv"
	"strings"

	"stolon/internal/cluster"
)

// process describes how a process was started.
type process struct {
	root      fs.FS
	getenv    func(string) string
	program   string // the base name of the executable
	pid, ppid int
}

func currentProcess() process {
	return process{
		root:    os.DirFS("/"),
		getenv:  os.Getenv,
		program: path.Base(os.Args[0]),
		pid:     os.Getpid(),
		ppid:    os.Getppid(),
	}
}

// dockerContainerID matches the directory from which Docker mounts /etc/hostname, and captures the short id.
var dockerContainerID = regexp.MustCompile(`/containers/([0-9a-f]{12})[0-9a-f]{52}/hostname `)

// supervisor returns what supervises the process. Merely running inside a service, container or pod
// doesn't count, as a shell there may have started it: restarting those would not restart the process.
func (p process) supervisor() cluster.Supervisor {
	if unit := p.systemdUnit(); unit != "" {
		return cluster.Supervisor{Kind: cluster.Systemd, Name: unit}
	}

	// Process 1 may also be pid1.Run, an init or a shell, with the program in its arguments.
	isMain := p.pid == 1 || (p.ppid == 1 && strings.Contains(p.read("proc/1/cmdline"), p.program))
	podName := p.getenv("POD_NAME")
	if p.getenv("KUBERNETES_SERVICE_HOST") != "" && (isMain || podName != "") {
		return cluster.Supervisor{
			Kind:      cluster.Pod,
			Name:      cmp.Or(podName, p.read("proc/sys/kernel/hostname")),
			Namespace: cmp.Or(p.getenv("POD_NAMESPACE"), p.read("run/secrets/kubernetes.io/serviceaccount/namespace")),
		}
	}
	if !isMain {
		return cluster.Supervisor{Kind: cluster.Unsupervised}
	}

	container := cluster.Supervisor{Kind: cluster.Container}
	if match := dockerContainerID.FindStringSubmatch(p.read("proc/self/mountinfo")); match != nil {
		container.Name = match[1]
	}
	return container
}

// systemdUnit returns the name of the system service that exists to run the process, "" if there is none.
func (p process) systemdUnit() string {
	// systemd before 248 doesn't set the variable, and a wrapper script has another pid.
	executed := p.getenv("SYSTEMD_EXEC_PID") == strconv.Itoa(p.pid)

	for line := range strings.Lines(p.read("proc/self/cgroup")) {
		unit, isService := strings.CutSuffix(path.Base(strings.TrimSpace(line)), ".service")
		isUserService := strings.Contains(line, "/user@")
		runsProcess := executed || strings.Contains(unit, "stolon")
		if isService && !isUserService && runsProcess {
			return unit
		}
	}
	return ""
}

// read returns the content of a file without surrounding space, "" if it can't be read.
func (p process) read(name string) string {
	content, _ := fs.ReadFile(p.root, name) // most of these files exist only under one supervisor
	return strings.TrimSpace(string(content))
}
