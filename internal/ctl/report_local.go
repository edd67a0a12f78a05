package ctl

import (
	"cmp"
	"errors"
	"io/fs"
	"path"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/daemon"
	"stolon/internal/status"
)

// localEndpoints finds the cluster's daemons in the process table of Linux, and names them by their process IDs.
// The environment of another user's process is unreadable, so a daemon whose cluster is unknown is included.
func localEndpoints(proc fs.FS, clusterName string) []daemonEndpoint {
	files, _ := fs.Glob(proc, "[0-9]*/cmdline") // the pattern is valid
	var endpoints []daemonEndpoint
	for _, file := range files {
		pid := path.Dir(file)
		args, environment := readStrings(proc, file), readStrings(proc, pid+"/environ")
		name, ours := strings.CutPrefix(path.Base(args[0]), "stolon-")
		kind := status.ProcessKind(name)
		isDaemon := kind == status.KindKeeper || kind == status.KindSentinel || kind == status.KindProxy
		if !ours || !isDaemon {
			continue
		}

		setting := func(flag string) string {
			variable := "_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
			return cmp.Or(valueOf(args, "--"+flag),
				valueOf(environment, "ST"+strings.ToUpper(name)+variable), valueOf(environment, "STOLON"+variable))
		}
		if cmp.Or(setting("cluster-name"), clusterName) != clusterName {
			continue
		}
		program := cluster.Program{Metrics: setting("metrics-listen-address"), Host: daemon.Host()}
		address, err := metricsAddress(program, "localhost")
		if program.Metrics == "" {
			err = errors.New("it has no --metrics-listen-address, or only root may read its environment")
		}
		endpoints = append(endpoints, daemonEndpoint{status.Process{Kind: kind, UID: "pid" + pid}, address, err})
	}
	return endpoints
}

// readStrings returns the strings of a file that separates them by NUL. There is at least one, which may be empty.
func readStrings(proc fs.FS, file string) []string {
	content, _ := fs.ReadFile(proc, file) // the process may have exited, or belong to another user
	return strings.Split(string(content), "\x00")
}

// valueOf returns the last value that follows the name, after "=" or as the next word.
func valueOf(words []string, name string) (value string) {
	for i, word := range words {
		if rest, ok := strings.CutPrefix(word, name+"="); ok {
			value = rest
		} else if word == name && i+1 < len(words) {
			value = words[i+1]
		}
	}
	return value
}
