//go:build integration

// Package compose runs examples/docker-compose with real containers and follows its README. It checks
// that no acknowledged row is lost, and measures how long writes pause. "./test compose" runs it.
package compose

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

const (
	// waitTimeout bounds operations that take seconds on an idle machine.
	waitTimeout = 2 * time.Minute
	// commandTimeout bounds one command of the example, which may build images.
	commandTimeout = 30 * time.Minute
)

// example is one cluster of examples/docker-compose.
type example struct {
	t       *testing.T
	env     []string
	project string
	tag     string // of the images
	certs   string // a directory with etcd.pem and stolon-proxy.pem
	status  string // the URL of the status page
	proxies []harness.Server
}

// run calls the example's script, and fails the test when that fails.
func (e *example) run(args ...string) string {
	e.t.Helper()
	out, err := e.try(args...)
	if err != nil {
		e.t.Fatalf("run %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	e.t.Logf("run %s:\n%s", strings.Join(args, " "), out)
	return out
}

func (e *example) try(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "../../../examples/docker-compose/run", args...)
	cmd.Env = append(os.Environ(), e.env...)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	err := cmd.Run()
	return out.String(), err
}

// docker runs the docker command.
func (e *example) docker(args ...string) string {
	e.t.Helper()
	out, err := exec.Command("docker", args...).CombinedOutput()
	if err != nil {
		e.t.Fatalf("docker %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}

// container returns a container of the service.
func (e *example) container(service string) string {
	e.t.Helper()
	ids := e.docker("ps", "-q", "--filter", "label=com.docker.compose.project="+e.project, "--filter",
		"label=com.docker.compose.service="+service)
	id, _, _ := strings.Cut(ids, "\n")
	return id
}

func (e *example) ctl(args ...string) string {
	e.t.Helper()
	return e.docker(append([]string{"exec", e.container("sentinel"), "stolonctl"}, args...)...)
}

// master is the container of the master's keeper.
func (e *example) master() string {
	e.t.Helper()
	for line := range strings.SplitSeq(e.ctl("status", "-f", "json"), "\n") {
		if _, uid, ok := strings.Cut(line, `"master_keeper_uid": "`); ok {
			uid, _, _ = strings.Cut(uid, `"`)
			return e.container(uid)
		}
	}
	e.t.Fatal("there is no master")
	return ""
}

// images returns the tag of the images under test: $STOLON_TAG, which is built if missing, or "test",
// which is built from the working tree.
func images(t *testing.T) string {
	t.Helper()
	if tag := os.Getenv("STOLON_TAG"); tag != "" {
		return tag
	}
	const tag = "test"
	for _, image := range []string{"stolon:" + tag, "stolon-keeper:" + tag, "stolon-kubernetes:" + tag} {
		// Remove only the tag, so that the build can reuse the layers.
		_ = exec.Command("docker", "rmi", "--no-prune", image).Run()
	}
	return tag
}

// nextImages adds a second tag to the images, as the target of an upgrade.
func (e *example) nextImages() string {
	e.t.Helper()
	next := e.tag + "-next"
	for _, image := range []string{"stolon:", "stolon-keeper:"} {
		e.docker("tag", image+e.tag, image+next)
		e.t.Cleanup(func() { _ = exec.Command("docker", "rmi", "--no-prune", image+next).Run() })
	}
	return next
}

// start starts a cluster with a name, ports and passwords of its own.
func start(t *testing.T) *example {
	t.Helper()
	ports := []int{servers.Port(t), servers.Port(t)}
	data := t.TempDir()
	e := &example{t: t, project: fmt.Sprintf("stolontest%d", os.Getpid()), tag: images(t)}
	statusPort := servers.Port(t)
	e.status = fmt.Sprintf("http://127.0.0.1:%d/", statusPort)
	e.env = []string{
		"DATA=" + data,
		"STOLON_TAG=" + e.tag,
		"COMPOSE_PROJECT_NAME=" + e.project,
		fmt.Sprint("PORT=", ports[0]),
		fmt.Sprint("PORT2=", ports[1]),
		fmt.Sprint("STATUS_PORT=", statusPort),
	}
	t.Cleanup(e.clean)
	e.run()
	e.certs = t.TempDir()
	e.docker("cp", e.container("etcd1")+":/run/secrets/store-etcd", filepath.Join(e.certs, "etcd.pem"))
	e.docker("cp", e.container("proxy1")+":/run/secrets/store-client", filepath.Join(e.certs, "stolon-proxy.pem"))
	password := e.docker("exec", e.container("keeper1"), "cat", "/run/secrets/superuser")
	for _, p := range ports {
		e.proxies = append(e.proxies, harness.ServerAt(t, p, "postgres").As("postgres", password))
	}
	return e
}

// clean removes the cluster. If the test has failed, it first shows the containers and their logs.
func (e *example) clean() {
	if e.t.Failed() {
		out, _ := exec.Command("docker", "ps", "-a", "--filter",
			"label=com.docker.compose.project="+e.project).CombinedOutput()
		e.t.Logf("containers:\n%s", out)
		e.logs()
	}
	if out, err := e.try("clean"); err != nil {
		e.t.Errorf("run clean: %v\n%s", err, out)
	}
}

// logs shows the last lines of each container.
func (e *example) logs() {
	ids, _ := exec.Command("docker", "ps", "-aq", "--filter", "label=com.docker.compose.project="+e.project).Output()
	for id := range strings.FieldsSeq(string(ids)) {
		out, _ := exec.Command("docker", "logs", "--tail", "30", id).CombinedOutput()
		name, _ := exec.Command("docker", "inspect", "-f", "{{.Name}}", id).Output()
		e.t.Logf("log of %s\n%s", strings.TrimSpace(string(name)), out)
	}
}

// TestComposeExample follows the example's README. All steps share one cluster, because starting one
// takes longer than any step. With -short it omits what tests/integration covers without containers.
func TestComposeExample(t *testing.T) {
	e := start(t)
	if os.Getenv("STOLON_TAG") == "" {
		e.wantVersion(sources(t))
	}
	e.wantStoreClosedToHost()
	e.wantStatus()
	// The minimum: twice sleepInterval plus the sentinels' store timeout.
	e.ctl("update", "--patch", `{"sleepInterval": "1s", "failInterval": "7s"}`)
	w := harness.StartWriter(e.proxies...)
	steps := []struct {
		name  string
		short bool
		do    func()
		// A generous bound for a loaded machine. The measured pause is logged.
		pause time.Duration
	}{
		{"a switchover", false, func() { e.run("switchover") }, 20 * time.Second},
		{"the master's processes are killed", true, func() { e.run("kill-master") }, 20 * time.Second},
		{"docker stop of the master's keeper", true, func() {
			id := e.master()
			e.docker("stop", "-t", "120", id)
			e.docker("start", id)
		}, 20 * time.Second},
		{"the master is frozen", false, func() { e.run("pause-master") }, waitTimeout},
		{"the master is cut off", true, func() { e.run("cut-master") }, waitTimeout},
		{"an upgrade of each container", false, func() { e.run("upgrade", e.nextImages()) }, 20 * time.Second},
	}
	for _, s := range steps {
		if testing.Short() && !s.short {
			continue
		}
		e.awaitStandbys()
		w.AwaitRows(t, waitTimeout, 20)
		began := time.Now()
		s.do()
		w.AwaitRowsSince(t, waitTimeout, time.Now(), 20)
		gap := w.Gap(began)
		t.Logf("%s: writes paused for %s", s.name, gap.Round(time.Millisecond))
		if gap > s.pause {
			t.Errorf("%s: writes paused for %s, want at most %s", s.name, gap, s.pause)
		}
	}
	w.WantAll(t, e.proxies[0])
	rows := e.proxies[0].Query("select count(*) from written")
	e.run("backup")
	if !testing.Short() {
		e.run("monitoring")
		e.run("stop")
		e.run()
		if got := e.proxies[1].Query("select count(*) from written"); got != rows {
			t.Errorf("after stop and start there are %s rows, want %s", got, rows)
		}
	}
	e.run("psql", "-c", "delete from written")
	e.ctl("update", "--patch", `{"pgHBA": ["host all all samenet scram-sha-256"], "maxStandbyLag": 12345,
		"minFreeDiskSpace": 7, "pgParameters": {"work_mem": "7MB"}}`)
	settings := e.settings()
	e.run("restore")
	if got := e.settings(); !reflect.DeepEqual(got, settings) {
		t.Errorf("after a restore the settings are\n%v\nwant\n%v", got, settings)
	}
	if got := e.proxies[1].Query(
		"select count(*) from pg_hba_file_rules where address = '0.0.0.0' and 'all' = any(user_name)",
	); got != "0" {
		t.Errorf("after a restore %s rules admit all users from every address, want 0", got)
	}
	if got := e.proxies[1].Query("select count(*) from written"); got != rows {
		t.Errorf("after a restore there are %s rows, want the %s of the backup", got, rows)
	}
}

// wantStatus checks the status page, and that the script shows the table.
func (e *example) wantStatus() {
	e.t.Helper()
	resp, err := (&http.Client{Timeout: waitTimeout}).Get(e.status)
	if err != nil {
		e.t.Fatal(err)
	}
	defer resp.Body.Close()
	if page, _ := io.ReadAll(resp.Body); !bytes.Contains(page, []byte("keeper1")) {
		e.t.Errorf("the status page is %q, want one with the keepers", page)
	}
	if got := e.run("status"); !strings.HasPrefix(got, "Cluster main") {
		e.t.Errorf("run status prints %q, want the table", got)
	}
}

// settings returns the cluster spec without the fields that say where its data came from.
func (e *example) settings() map[string]any {
	e.t.Helper()
	var spec map[string]any
	if err := json.Unmarshal([]byte(e.ctl("spec")), &spec); err != nil {
		e.t.Fatal(err)
	}
	delete(spec, "initMode")
	delete(spec, "pitrConfig")
	return spec
}

// wantVersion checks the version that the images and their programs report.
func (e *example) wantVersion(want string) {
	e.t.Helper()
	for _, image := range []string{"stolon:" + e.tag, "stolon-keeper:" + e.tag} {
		label := e.docker("inspect", "-f", `{{index .Config.Labels "org.opencontainers.image.version"}}`, image)
		if program := e.docker("run", "--rm", image, "stolonctl", "--version"); label != want ||
			!strings.Contains(program, want) {
			e.t.Errorf("%s has the label %q and the version %q, want %q", image, label, program, want)
		}
	}
}

// awaitStandbys waits until both stream from the master.
func (e *example) awaitStandbys() {
	e.t.Helper()
	e.proxies[0].AwaitQuery(waitTimeout,
		"select count(*) from pg_stat_replication where state = 'streaming' and application_name like 'stolon_%'", "2")
}

// Invalid input starts nothing and writes nothing.
func TestInvalidInputIsReportedInOneLine(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	used := l.Addr().(*net.TCPAddr).Port
	old := t.TempDir()
	if err := os.WriteFile(filepath.Join(old, "docker"), []byte("#!/bin/sh\necho 19.03.15\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct{ env, arg, want string }{
		{"PORT=x", "up", "PORT=x is not a port"},
		{fmt.Sprint("PORT=", used), "up", "is in use; set PORT, PORT2 and STATUS_PORT"},
		{"PGVERSION=12", "up", "PGVERSION=12 is not supported: 13 to 18 are"},
		{"PATH=" + old + ":" + os.Getenv("PATH"), "up", "this Docker engine is 19.03.15, 20.10 or later is needed"},
		{"", "status", "there is no cluster here"},
		{"", "explode", "unknown command 'explode'"},
	} {
		data := filepath.Join(t.TempDir(), "data")
		e := &example{t: t, env: []string{"DATA=" + data, tt.env}}
		out, err := e.try(tt.arg)
		if err == nil || strings.Count(out, "\n") != 1 || !strings.Contains(out, tt.want) {
			t.Errorf("%s run %s: %v, %q, want one line with %q", tt.env, tt.arg, err, out, tt.want)
		}
		if _, err := os.Stat(data); err == nil {
			t.Errorf("%s run %s has created %s", tt.env, tt.arg, data)
		}
	}
}
