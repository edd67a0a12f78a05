package ctl

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/daemon"
	"stolon/internal/event"
	"stolon/internal/store"
)

// secretMarker is part of every secret that the tests put into the cluster.
const secretMarker = "hunter2"

func readArchive(t *testing.T, archive []byte) map[string]string {
	t.Helper()
	z, err := gzip.NewReader(bytes.NewReader(archive))
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(r)
		if err != nil {
			t.Fatal(err)
		}
		_, name, _ := strings.Cut(h.Name, "/")
		files[name] = string(text)
	}
}

// startDaemon starts a server with these pages, and returns what a daemon at its address would publish.
func startDaemon(t *testing.T, pages map[string]string) cluster.Program {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		text, ok := pages[r.URL.Path]
		if !ok {
			w.WriteHeader(http.StatusNotFound)
		}
		_, _ = io.WriteString(w, text)
	}))
	t.Cleanup(srv.Close)
	return daemon.Program(srv.Listener.Addr().String())
}

// The test puts secrets wherever they may occur: in commands, connection strings, pg_hba.conf, parameters of
// extensions, errors that quote them, and a daemon's log.
func TestReportContainsNoSecrets(t *testing.T) {
	secret := func(what string) string { return what + " --password " + secretMarker + what + " " + secretMarker }
	log := `INFO	uid generated	{"uid": "keeper0"}` + "\n" +
		`ERROR	cannot restore	{"error": "/bin/sh: exit status 1: ` + secret("data") + `: denied"}` + "\n" +
		`INFO	data restore command	{"output": "+ PGPASSWORD=\"x ` + secretMarker + `new\" fetch --token ` +
		secretMarker + `newer https://me:` + secretMarker + `newest@host/x"}` + "\n"
	program := startDaemon(t, map[string]string{"/metrics": "stolon_up 1\n", "/logs": log})
	f := newFixture(t)
	f.load("async")
	cd := f.data()
	parameters := map[string]string{
		"archive_command": secret("archive"), "restore_command": secret("restore"), "ssl_passphrase_command": secret("ssl"),
		"pgaudit.key": secretMarker, "primary_conninfo": "host=a password=" + secretMarker, "work_mem": "4MB",
	}
	hba := []string{
		`host all all ::/0 ldap ldapserver=x ldapbindpasswd="` + secretMarker + `"`,
		"host all all ::/0 radius radiussecrets=" + secretMarker,
	}
	recovery := &cluster.ArchiveRecoverySettings{RestoreCommand: secret("recover")}
	standby := &cluster.StandbySettings{PrimaryConninfo: "host=a user=b password=" + secretMarker}
	spec := cd.Cluster.Spec
	spec.SleepInterval = &cluster.Duration{Duration: 500 * time.Millisecond}
	spec.ProxyCheckInterval = spec.SleepInterval
	spec.PGParameters, spec.PGHBA = parameters, hba
	spec.PITRConfig = &cluster.PITRConfig{DataRestoreCommand: secret("data"), ArchiveRecoverySettings: recovery}
	spec.StandbyConfig = &cluster.StandbyConfig{StandbySettings: standby, ArchiveRecoverySettings: recovery}
	for _, db := range cd.DBs {
		db.Spec.PGParameters = parameters
		db.Status.PGParameters = parameters
		db.Spec.PGHBA = hba
		db.Spec.PITRConfig = spec.PITRConfig
	}
	f.put(f.store.Raw().ClusterDataKey(), string(store.Encode(cd)))
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	f.put(f.store.Raw().KeeperKey("keeper0"), string(store.Encode(cluster.KeeperInfo{
		UID: "keeper0", Published: now, Refuses: &event.Problem{
			Text: "the backup command failed: " + secretMarker + "data is wrong",
		}, Problems: []event.Problem{{Text: "pgParameters: " + secretMarker + " is refused"}},
		PostgresState: &cluster.PostgresState{PGParameters: parameters}, Program: program,
	})))
	f.put(f.store.Raw().ExtKey(store.ExtHistory), string(store.Encode(cluster.History{
		{
			Time: now, What: "failed", Why: "postgres://me:" + secretMarker + "x@db/x and PGPASSWORD=" + secretMarker + "y",
			By: "s",
		},
	})))
	stop := f.publishHeartbeats("keeper1", "keeper2")

	dir := t.TempDir()
	name := filepath.Join(dir, "r.tar.gz")
	if out := f.mustRun("", "report", "--output", name); !strings.HasPrefix(out, name+"\n") {
		t.Errorf("report printed %s", out)
	}
	archive, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(name); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("others may read the report: %v, %v", info.Mode(), err)
	}
	files := readArchive(t, archive)
	for name, text := range files {
		if i := strings.Index(text, secretMarker); i >= 0 {
			t.Errorf("%s has a secret: %s", name, text[max(0, i-80):min(len(text), i+40)])
		}
	}
	for name, want := range map[string]string{
		"store.json": `"work_mem": "4MB"`, "status.txt": "Cluster bench: ", "status.json": `"keeper1"`,
		"doctor.txt": "Cluster bench: ", "history.txt": "failed",
		"spec-with-defaults.json": `"failInterval":"20s"`, "stolonctl.version": "version",
		"store-members.json": "WriteTime", "metrics/keeper-keeper0.txt": "stolon_up 1",
		"logs/keeper-keeper0.txt": "uid generated",
	} {
		if !strings.Contains(files[name], want) {
			t.Errorf("%s is %q, without %q", name, files[name], want)
		}
	}
	if !json.Valid([]byte(files["store.json"])) {
		t.Error("store.json is not JSON")
	}
	stop()
	f.mustFail("cannot write the report: open "+name, "", "report", "-o", name)
}

// A report is needed most when the cluster data can't be used.
func TestReportOfInvalidClusterData(t *testing.T) {
	f := newFixture(t)
	f.mustFail("nil cluster data: <nil>; ", "", "report", "-o", "-")
	f.put(f.store.Raw().ClusterDataKey(),
		`{"formatVersion":1,"cluster":{"spec":{}},"x":{"archive_command":"`+secretMarker+`"}}`)
	f.put(f.store.Raw().SentinelKey("sentinel0"), string(store.Encode(cluster.SentinelInfo{
		UID: "sentinel0", Program: startDaemon(t, map[string]string{"/logs": "cluster data can't be used\n"}),
	})))
	files := readArchive(t, []byte(f.mustRun("", "report", "-o", "-")))
	if !strings.Contains(files["status.txt.missing"], "initMode undefined") ||
		files["logs/sentinel-sentinel0.txt"] == "" || !strings.Contains(files["store.json"], `"archive_command": "***"`) {
		t.Errorf("the report is %q", files)
	}
}

// A daemon may be older, unreachable, dead or unresponsive. The report then says where to find its log.
func TestReportExplainsMissingLogs(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	hangs, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = hangs.Close() }()
	older := startDaemon(t, map[string]string{"/metrics": "stolon_up 1\n"})
	elsewhere := older
	elsewhere.Host = "another one"
	everywhere := daemon.Program(strings.Replace(older.Metrics, "127.0.0.1", "0.0.0.0", 1))
	programs := map[string]cluster.Program{
		"older": older, "elsewhere": elsewhere, "everywhere": everywhere, "oldest": {},
		"hangs": daemon.Program(hangs.Addr().String()),
	}
	for uid, p := range programs {
		f.put(f.store.Raw().KeeperKey(uid), string(store.Encode(cluster.KeeperInfo{UID: uid, Program: p})))
	}
	cd := f.data()
	cd.Keepers["gone"] = cd.Keepers["keeper0"]
	f.put(f.store.Raw().ClusterDataKey(), string(store.Encode(cd)))
	files := readArchive(t, []byte(f.mustRun("", "report", "-o", "-")))
	for uid, want := range map[string]string{
		"older": "answers 404", "elsewhere": "of another machine", "everywhere": "address of its machine is not known",
		"oldest": "no address of its metrics", "gone": "no address of its metrics", "hangs": "Timeout exceeded",
	} {
		got := files["logs/keeper-"+uid+".txt.missing"]
		if !strings.Contains(got, want) || !strings.Contains(got, "standard error of stolon-keeper") {
			t.Errorf("instead of the log of %s there is %q, want %q and where the log is", uid, got, want)
		}
	}
	if files["metrics/keeper-older.txt"] != "stolon_up 1\n" {
		t.Errorf("the older one's metrics are missing: %q", files)
	}

	client, err := newDaemonClient("")
	if err != nil {
		t.Fatal(err)
	}
	start := time.Now()
	client.fetchAll(slices.Repeat([]daemonEndpoint{{address: hangs.Addr().String()}}, 20), "logs")
	if took := time.Since(start); took > 10*fetchTimeout {
		t.Errorf("twenty daemons that hang took %s", took)
	}
}
