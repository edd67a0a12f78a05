package ctl

import (
	"flag"
	"strconv"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
)

var updateScripts = flag.Bool("update-scripts", false, "write what commands print into testdata/script")

// session is the state that the commands of one script share.
type session struct {
	*fixture
	stdin string // for the next command
	code  int    // of the last one
}

// The scripts in testdata/script are sessions of an operator: what is printed, to standard
// output or standard error, and the exit codes. Beside testscript's own commands they have
//
//	stolonctl ARGS...  run it on the script's own store; with "!" it must fail
//	answer TEXT        the standard input of the next stolonctl
//	code N             the exit code of the last one
//	load NAME          fill the store from testdata/NAME.store.json, of a cluster of 0.17
//	upgrade            make its processes announce the protocol of this version
//
// The editor is $EDITOR of the script.
func TestSessions(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir()) // edit keeps its file after an error
	type key struct{}
	of := func(ts *testscript.TestScript) *session { return ts.Value(key{}).(*session) }
	testscript.Run(t, testscript.Params{
		Dir: "testdata/script", UpdateScripts: *updateScripts, RequireExplicitExec: true,
		Setup: func(env *testscript.Env) error {
			env.Values[key{}] = &session{fixture: newFixture(t)}
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"stolonctl": func(ts *testscript.TestScript, fails bool, args []string) {
				s := of(ts)
				s.editor = func(file string) error { return runEditor(ts.Getenv, file) }
				r := s.run(s.stdin, args...)
				s.stdin, s.code = "", r.code
				_, _ = ts.Stdout().Write([]byte(r.stdout))
				_, _ = ts.Stderr().Write([]byte(r.stderr))
				if fails != (r.code != 0) {
					ts.Fatalf("exit code %d", r.code)
				}
			},
			"answer":  func(ts *testscript.TestScript, _ bool, args []string) { of(ts).stdin = strings.Join(args, " ") + "\n" },
			"load":    func(ts *testscript.TestScript, _ bool, args []string) { of(ts).load(args[0]) },
			"upgrade": func(ts *testscript.TestScript, _ bool, _ []string) { of(ts).upgradeProcesses() },
			"code": func(ts *testscript.TestScript, _ bool, args []string) {
				if got := of(ts).code; strconv.Itoa(got) != args[0] {
					ts.Fatalf("exit code %d", got)
				}
			},
		},
	})
}
