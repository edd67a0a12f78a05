package daemon

import (
	"strings"
	"testing"
	"testing/fstest"

	"stolon/internal/cluster"
)

func TestSupervisorIsWhatWouldRestartTheProcess(t *testing.T) {
	type table = map[string]string
	mounts := "812 790 8:1 /var/lib/docker/containers/0123456789ab" + strings.Repeat("c", 52) +
		"/hostname /etc/hostname rw"
	none := cluster.Supervisor{Kind: cluster.Unsupervised}

	for _, test := range []struct {
		name       string
		pid, ppid  int
		env, files table
		want       cluster.Supervisor
	}{
		{
			name: "login shell", pid: 90, ppid: 80,
			files: table{"proc/self/cgroup": "0::/user.slice/user-1000.slice/session-3.scope\n"},
			want:  none,
		},
		{
			name: "unit of any name", pid: 90, ppid: 1,
			env:   table{"SYSTEMD_EXEC_PID": "90"},
			files: table{"proc/self/cgroup": "0::/system.slice/system-db.slice/db@main.service\n"},
			want:  cluster.Supervisor{Kind: cluster.Systemd, Name: "db@main"},
		},
		{
			name: "unit with a wrapper script, cgroup v1", pid: 90, ppid: 80,
			files: table{"proc/self/cgroup": "2:cpu:/\n1:name=systemd:/system.slice/stolon-keeper.service\n"},
			want:  cluster.Supervisor{Kind: cluster.Systemd, Name: "stolon-keeper"},
		},
		{
			name: "job of another service", pid: 90, ppid: 1,
			env:   table{"SYSTEMD_EXEC_PID": "40"},
			files: table{"proc/self/cgroup": "0::/system.slice/cron.service\n"},
			want:  none,
		},
		{
			name: "process 1 of a container", pid: 1,
			files: table{"proc/self/mountinfo": mounts},
			want:  cluster.Supervisor{Kind: cluster.Container, Name: "0123456789ab"},
		},
		{
			name: "child of an init in a container", pid: 7, ppid: 1,
			files: table{"proc/1/cmdline": "/sbin/tini\x00--\x00stolon-keeper\x00"},
			want:  cluster.Supervisor{Kind: cluster.Container},
		},
		{
			name: "background job in a development pod", pid: 90, ppid: 1,
			env:   table{"KUBERNETES_SERVICE_HOST": "10.96.0.1"},
			files: table{"proc/1/cmdline": "sleep\x00infinity\x00", "proc/self/mountinfo": mounts},
			want:  none,
		},
		{
			name: "pod with the downward API", pid: 7, ppid: 6,
			env:  table{"KUBERNETES_SERVICE_HOST": "10.96.0.1", "POD_NAME": "db-keeper-0", "POD_NAMESPACE": "shop"},
			want: cluster.Supervisor{Kind: cluster.Pod, Name: "db-keeper-0", Namespace: "shop"},
		},
		{
			name: "pod without it", pid: 1,
			env: table{"KUBERNETES_SERVICE_HOST": "10.96.0.1"},
			files: table{
				"proc/sys/kernel/hostname":                           "db-keeper-0\n",
				"run/secrets/kubernetes.io/serviceaccount/namespace": "shop",
			},
			want: cluster.Supervisor{Kind: cluster.Pod, Name: "db-keeper-0", Namespace: "shop"},
		},
	} {
		root := fstest.MapFS{}
		for name, content := range test.files {
			root[name] = &fstest.MapFile{Data: []byte(content)}
		}
		getenv := func(name string) string { return test.env[name] }

		s := process{root: root, getenv: getenv, program: "stolon-keeper", pid: test.pid, ppid: test.ppid}
		if got := s.supervisor(); got != test.want {
			t.Errorf("%s: supervisor = %+v, want %+v", test.name, got, test.want)
		}
	}
}
