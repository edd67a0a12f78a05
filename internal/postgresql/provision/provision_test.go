package provision

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/datadir"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/testutil"
	"stolon/internal/postgresql/proc"
)

func newProvisioner(t *testing.T, o proc.Options) *Provisioner {
	t.Helper()
	tracker, programs := proc.NewTracker(o.DataDir), proc.NewRunner(o.BinDir)
	return New(o, tracker, programs, datadir.New(o, tracker, programs, nil), unreachablePeers{})
}

// unreachablePeers is the Client of a Provisioner whose source is down.
type unreachablePeers struct{ Client }

func (unreachablePeers) PeerTablespaces(context.Context, postgresql.Source) ([]string, error) {
	return nil, syscall.ECONNREFUSED
}

// awaitNextTick returns when a new file would be newer than path.
func awaitNextTick(t *testing.T, path string) {
	t.Helper()
	then, err := os.Stat(path)
	testutil.Must(t, err)
	for now := then; !now.ModTime().After(then.ModTime()); {
		probe := filepath.Join(t.TempDir(), "probe")
		testutil.Must(t, os.WriteFile(probe, nil, 0o600))
		now, err = os.Stat(probe)
		testutil.Must(t, err)
	}
}

func TestInitDBRejectsNonEmptyDirectory(t *testing.T) {
	p := newProvisioner(t, testutil.Options(t))
	testutil.Must(t, os.MkdirAll(filepath.Join(p.dir.Path(), "base"), 0o700))
	err := p.InitDB(t.Context(), postgresql.InitDBOptions{Superuser: "su"})
	if err == nil || !strings.Contains(err.Error(), "not empty") {
		t.Errorf("InitDB = %v", err)
	}
	if !fileutil.Exists(filepath.Join(p.dir.Path(), "base")) {
		t.Error("InitDB removed what was there")
	}
}

func TestSourceCredentials(t *testing.T) {
	if _, err := commandFor(postgresql.Source{User: "u", Password: "a\nb"}, "p"); err == nil {
		t.Error("commandFor accepts a password with a line break")
	}
	got, err := commandFor(postgresql.Source{Host: "h", Port: "1",
		User: "u", Password: `a:\`}, "p")
	if err != nil || got.Secret != `h:1:*:u:a\:\\`+"\n" {
		t.Errorf("passfile = %q, %v", got.Secret, err)
	}
	c := conninfo(postgresql.Source{Host: "h", Port: "1",
		User: "u", Password: "s3cret"}, "postgres")
	if strings.Contains(c, "s3cret") {
		t.Errorf("conninfo = %q", c)
	}
}
