package harness

import (
	"errors"
	"os"
	"path"
	"path/filepath"
	"sync"
	"testing"

	"stolon/tests/lib/servers"
)

// templateMarker is a file in a cluster's directory that lets one initdb copy the template.
const templateMarker = "use-template"

// initdbScript stands in for initdb, which takes a tenth of the CPU time of a scenario. It runs the real one once for
// each set of arguments, and copies the result. The password is the same in all clusters that use it.
const initdbScript = `#!/bin/sh
set -e
here=$(dirname "$0") data=$2
[ "$1" = -D ] && rm "${data%/*/*}/` + templateMarker + `" 2>/dev/null || exec "$here/real/initdb" "$@"
shift 2
template=$here/template-$(echo "$*" | cksum | tr -d ' ')

exec 9>"$template.lock"
flock 9
if [ ! -d "$template" ]; then
	"$here/real/initdb" -D "$template.$$" "$@"
	mv "$template.$$" "$template"
fi
exec 9>&-
exec cp -aT "$template" "$data"
`

// templateBin returns a directory with initdbScript and links to the other programs of PostgreSQL.
var templateBin = sync.OnceValues(func() (string, error) {
	dir, err := os.MkdirTemp("", "bin") // in the scratch directory of RunUnprivileged
	if err != nil {
		return "", err
	}

	files, err := os.ReadDir(PGBin())
	for _, f := range files {
		if f.Name() != "initdb" {
			err = errors.Join(err, os.Symlink(filepath.Join(PGBin(), f.Name()), filepath.Join(dir, f.Name())))
		}
	}
	return dir, errors.Join(err, os.Symlink(PGBin(), filepath.Join(dir, "real")),
		os.WriteFile(filepath.Join(dir, "initdb"), []byte(initdbScript), 0o700))
})

// templateUsers has the names of the running tests that have a cluster from the template.
var templateUsers sync.Map

// allowsTemplate reports whether the test can neither influence nor observe initdb.
func (o Options) allowsTemplate() bool {
	customized := o.BeforeStart != nil || o.Keeper != nil || o.Place != nil
	return o.Keepers > 0 && !o.NoWait && !customized && o.Spec["initMode"] == "new" && o.Spec["newConfig"] == nil
}

// claimTemplate reports whether neither the test nor one of its parents has used the template yet. Two copies have the
// same system identifier, so they would not be foreign to each other.
func claimTemplate(t testing.TB) bool {
	for name := t.Name(); name != "." && name != "/"; name = path.Dir(name) {
		if _, used := templateUsers.Load(name); used {
			return false
		}
	}
	templateUsers.Store(t.Name(), true)
	t.Cleanup(func() { templateUsers.Delete(t.Name()) })
	return true
}

// useTemplate makes the first initdb of the cluster's keepers a copy of the template.
func (c *Cluster) useTemplate() {
	c.t.Helper()
	bin, err := templateBin()
	if err != nil {
		c.t.Fatal(err)
	}
	c.pgBin = bin
	servers.WriteFile(c.t, filepath.Join(c.Dir, templateMarker), "")
}
