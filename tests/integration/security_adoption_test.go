//go:build integration

package integration

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"stolon/tests/lib/harness"
)

func TestForeignDataIsAdoptedOnlyWithPgHBA(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{NoWait: true, Spec: harness.FastSpec(harness.Spec{
		"initMode": "existing", "existingConfig": harness.Spec{"keeperUID": "keeper0"},
	})})
	k := c.AddKeeper()
	run := func(input, program string, args ...string) string {
		t.Helper()
		cmd := exec.Command(program, args...)
		cmd.Stdin = strings.NewReader(input)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", program, err, out)
		}
		return string(out)
	}
	must(t, os.MkdirAll(k.DataDir, 0o700))
	run("", filepath.Join(harness.PGBin(), "initdb"), "-D", k.PGDir(), "--no-sync", "-U", harness.Superuser)
	run("alter user "+harness.Superuser+" password $p$"+c.Password+"$p$\ncreate user app password 'app'\n"+
		"create user other password 'other'\n",
		filepath.Join(harness.PGBin(), "postgres"), "--single", "-D", k.PGDir(), "postgres")
	files := func() string { return run("", "find", k.PGDir(), "-printf", `%p %C@\n`) }
	before := files()

	k.Start()
	c.AwaitProblem(waitTimeout, "status", "the cluster spec has no pgHBA")
	if after := files(); after != before {
		t.Errorf("the keeper has changed the data; before:\n%s\nafter:\n%s", before, after)
	}

	c.Patch(`{"pgHBA":["host all app 127.0.0.0/8 md5"]}`)
	c.AwaitHealthy(waitTimeout, 1)
	awaitAdmission(t, k.SQL(), "app", true)
	awaitAdmission(t, k.SQL(), "other", false)
}
