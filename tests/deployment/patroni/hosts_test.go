//go:build integration

package patroni_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"stolon/tests/lib/harness"
)

const (
	waitTimeout = 2 * time.Minute

	// image is built from the Dockerfile by "./test patroni".
	image = "stolon-test-patroni"
	// subnet has the addresses that the page uses.
	subnet = "10.87.0.0/24"
)

// A host is a container with systemd, on which Debian's packages are installed.
type host struct {
	t         *testing.T
	name      string
	address   string
	container string
}

func docker(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command("docker", args...).CombinedOutput(); err != nil {
		t.Fatalf("docker %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

// startHosts boots three hosts with stolon's packages in /root. They are removed when the test ends.
func startHosts(t *testing.T) []*host {
	network := fmt.Sprint(image, "-", os.Getpid())
	docker(t, "network", "create", "--subnet", subnet, network)
	t.Cleanup(func() { docker(t, "network", "rm", network) })

	var hosts []*host
	for i, name := range []string{"pg-prod-07", "pg-prod-08.example.com", "PG9"} {
		h := &host{t: t, name: name, address: fmt.Sprint("10.87.0.", 11+i), container: fmt.Sprint(network, "-", i)}
		docker(t, "run", "--detach", "--name", h.container, "--hostname", name, "--network", network, "--ip", h.address,
			"--cap-add=SYS_ADMIN", "--cap-add=SYS_PTRACE", "--security-opt=seccomp=unconfined",
			"--security-opt=apparmor=unconfined", "--security-opt=systempaths=unconfined", "--cgroupns=private",
			"--tmpfs=/run", "--tmpfs=/run/lock", "--volume=/var/lib", image)
		t.Cleanup(h.remove)
		docker(t, "cp", "../../../bin/packages/.", h.container+":/root")
		hosts = append(hosts, h)
	}
	for _, h := range hosts {
		h.await("systemctl is-active multi-user.target")
	}
	return hosts
}

func (h *host) remove() {
	if h.t.Failed() {
		logs, _ := h.try("journalctl -n 50 -o cat -u 'stolon-*' -u 'patroni*'; tail -n 20 /var/log/postgresql/*", "")
		h.t.Logf("logs of %s:\n%s", h.name, logs)
	}
	docker(h.t, "rm", "--force", "--volumes", h.container)
}

// try runs a script in a login shell of root, which ends at the first error.
func (h *host) try(script, input string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "docker", "exec", "-i", "-w", "/root", h.container, "bash", "-lec", script)
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func (h *host) run(script string) string {
	h.t.Helper()
	out, err := h.try(script, "")
	if err != nil {
		h.t.Fatalf("on %s: %v\n%s\n%s", h.name, err, script, out)
	}
	return out
}

// await repeats a script until it succeeds.
func (h *host) await(script string) {
	h.t.Helper()
	h.run("until " + script + "; do sleep 1; done")
}

// server returns a port of the host, for the application's role.
func (h *host) server(port int) harness.Server {
	s := harness.ServerAt(h.t, port, "app").As("app", "app-pass")
	s.Host = h.address
	return s
}
