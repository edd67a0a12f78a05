package ctl

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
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

// The test puts secrets wherever they may occur: in commands, connection strings, pg_hba.conf, parameters of
// extensions, and errors that quote them.
func TestReportContainsNoSecrets(t *testing.T) {
	secret := func(what string) string { return what + " --password " + secretMarker + what + " " + secretMarker }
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
	cd.Cluster.Status.Upgrade = &cluster.Upgrade{
		ID: "u", Phase: cluster.UpgradeServed, Replaced: map[string]string{"pgaudit.key": secretMarker + "replaced"},
	}
	f.put(f.store.Raw().ClusterDataKey(), string(store.Encode(cd)))
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	f.put(f.store.Raw().KeeperKey("keeper0"), string(store.Encode(cluster.KeeperInfo{
		UID: "keeper0", Published: now, Refusal: &event.Problem{
			Text: "the backup command failed: " + secretMarker + "data is wrong",
		}, Problems: []event.Problem{{Text: "pgParameters: " + secretMarker + " is refused"}},
		PostgresState: &cluster.PostgresState{PGParameters: parameters},
	})))
	f.put(f.store.Raw().ExtKey(store.ExtHistory), string(store.Encode(cluster.History{
		{
			Time: now, What: "failed", Why: "postgres://me:" + secretMarker + "x@db/x and PGPASSWORD=" + secretMarker + "y",
			By: "s",
		},
	})))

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
		"store-members.json": "WriteTime",
	} {
		if !strings.Contains(files[name], want) {
			t.Errorf("%s is %q, without %q", name, files[name], want)
		}
	}
	if !json.Valid([]byte(files["store.json"])) {
		t.Error("store.json is not JSON")
	}
	f.mustFail("cannot write the report: open "+name, "", "report", "-o", name)
}

// A report is needed most when the cluster data can't be used.
func TestReportOfInvalidClusterData(t *testing.T) {
	f := newFixture(t)
	f.mustFail("nil cluster data: <nil>; ", "", "report", "-o", "-")
	f.put(f.store.Raw().ClusterDataKey(),
		`{"formatVersion":1,"cluster":{"spec":{}},"x":{"archive_command":"`+secretMarker+`"}}`)
	files := readArchive(t, []byte(f.mustRun("", "report", "-o", "-")))
	if !strings.Contains(files["status.txt.missing"], "initMode undefined") ||
		!strings.Contains(files["store.json"], `"archive_command": "***"`) {
		t.Errorf("the report is %q", files)
	}
}
