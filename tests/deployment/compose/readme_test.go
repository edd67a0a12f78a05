//go:build integration

package compose

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"stolon/tests/lib/servers"
)

const exampleDir = "../../../examples/docker-compose"

// The README's first commands work if none of the example's images exists, so that Compose builds them.
func TestComposeAloneBuildsAndStartsTheCluster(t *testing.T) {
	readme, err := os.ReadFile(filepath.Join(exampleDir, "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("../../setup/images").CombinedOutput(); err != nil {
		t.Fatalf("get the base images: %v\n%s", err, out)
	}
	_ = exec.Command("docker", "rmi", "--no-prune", "stolon-setup").Run() // it may not exist

	e := &example{t: t, project: fmt.Sprintf("stolonreadme%d", os.Getpid()), tag: images(t)}
	e.env = []string{"COMPOSE_PROJECT_NAME=" + e.project, "STOLON_TAG=" + e.tag}
	for _, name := range []string{"STOLON_PORT1", "STOLON_PORT2", "STOLON_STATUS_PORT", "PGBOUNCER_PORT"} {
		e.env = append(e.env, fmt.Sprint(name, "=", servers.Port(t)))
	}
	data := t.TempDir()
	servers.WriteFile(t, filepath.Join(data, "run.env"), strings.Join(e.env, "\n")+"\n")
	e.env = append(e.env, "DATA="+data)
	t.Cleanup(e.clean)

	t.Log(e.inTerminal("docker compose version"))
	firstBlock := strings.Split(string(readme), "```\n")[1]
	for command := range strings.Lines(firstBlock) {
		e.inTerminal(command)
	}
	if !testing.Short() {
		e.inTerminal("docker compose --profile pgbouncer up -d")
	}

	e.inTerminal("docker compose stop sentinel")
	for _, command := range []string{"./run status", "./run ctl status"} {
		if got := e.inTerminal(command); !strings.Contains(got, "keeper1") {
			t.Errorf("without the first sentinel, %s prints %q, want the status", command, got)
		}
	}
	e.run("psql", "-c", "create table t ()")
}

// inTerminal runs a command in the example's directory. It provides a terminal, which "docker-compose exec" requires.
func (e *example) inTerminal(command string) string {
	e.t.Helper()
	if exec.Command("docker", "compose", "version").Run() != nil {
		command = strings.Replace(command, "docker compose", "docker-compose", 1)
	}

	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "script", "--quiet", "--return", "--command", command, os.DevNull)
	cmd.Dir = exampleDir
	cmd.Env = append(append(os.Environ(), "COMPOSE_PROGRESS=plain"), e.env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		e.t.Fatalf("%s: %v\n%s", command, err, out)
	}
	return string(out)
}
