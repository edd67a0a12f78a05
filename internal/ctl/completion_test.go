package ctl

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"stolon/internal/store/kv/memory"
)

// A shell runs "stolonctl __complete" with the words that were typed.
func TestCompletion(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	for typed, want := range map[string]string{
		"failkeeper |":          "keeper0\tstandby\nkeeper1\tmaster\nkeeper2\tstandby\n:4\n",
		"failkeeper keeper0 |":  ":4\n",
		"reinit |":              "keeper0\tstandby\nkeeper2\tstandby\n:4\n",
		"restart keeper1|":      "keeper1\tmaster\n:4\n",
		"reload keeper0|":       "keeper0\tstandby\n:4\n",
		"drill --to |":          "keeper0\tstandby\nkeeper2\tstandby\n:4\n",
		"removekeeper |":        "keeper0\tstandby\nkeeper2\tstandby\n:4\n",
		"switchover --to |":     "keeper0\tstandby\nkeeper2\tstandby\n:4\n",
		"status --format js|":   "json\njson-v2\n:4\n",
		"--store-backend |":     "etcdv3\nconsul\nkubernetes\n:4\n",
		"spec --explain failI|": "failInterval\n:4\n",
		"history --format |":    "text\njson\n:4\n",
		"completion |":          "bash\nzsh\nfish\n:4\n",
		"removek|":              "removekeeper\tremove a keeper from the cluster, unless it has the master\n:4\n",
		"--cluster-name x rem|": "removekeeper\tremove a keeper from the cluster, unless it has the master\n:4\n",
	} {
		args := append([]string{"__complete"}, strings.Split(strings.TrimSuffix(typed, "|"), " ")...)
		r := f.run("", args...)
		var got strings.Builder
		for line := range strings.Lines(r.stdout) { // the shell filters by prefix
			if strings.HasPrefix(line, args[len(args)-1]) || strings.HasPrefix(line, ":") {
				got.WriteString(line)
			}
		}
		if r.code != 0 || got.String() != want {
			t.Errorf("%s completes to %+v, want %q", typed, r, want)
		}
	}
	// An unreachable store must not block the shell.
	f.hook = func(ctx context.Context, _ memory.Request) error { <-ctx.Done(); return ctx.Err() }
	if r := f.run("", "__complete", "failkeeper", ""); r.code != 0 || r.stdout != ":4\n" {
		t.Errorf("without a store: %+v", r)
	}
	for _, shell := range []string{"bash", "zsh", "fish"} {
		if out := f.mustRun("", "completion", shell); !strings.Contains(out, "__complete") {
			t.Errorf("the completion for %s is %s", shell, out)
		}
	}
	f.mustFail(`unknown shell "tcsh"; use bash, zsh or fish`, "", "completion", "tcsh")
}

// Without the package bash-completion, bash has no function that splits the line into words.
func TestBashCompletionNeedsNoPackage(t *testing.T) {
	script := newFixture(t).mustRun("", "completion", "bash")
	asked := filepath.Join(t.TempDir(), "asked")
	for line, want := range map[string]string{
		"stolonctl failkeeper ":       "__complete failkeeper \n",
		"stolonctl switchover --to k": "__complete switchover --to k\n",
		"stolonctl switchover --to=k": "__complete switchover --to=k\n",
	} {
		cmd := exec.Command("bash", "--norc", "-c", script+`
stolonctl() { echo "$*" >"$ASKED"; echo keeper0; echo :4; }
compopt() { :; } # works only in a real completion
COMP_LINE=$1 COMP_POINT=${#1} COMP_TYPE=9
__start_stolonctl
echo "${COMPREPLY[*]}"`, "bash", line)
		cmd.Env = append(os.Environ(), "ASKED="+asked)
		out, err := cmd.CombinedOutput()
		if got, _ := os.ReadFile(asked); err != nil || string(out) != "keeper0\n" || string(got) != want {
			t.Errorf("%q asks for %q and completes to %q, %v", line, got, out, err)
		}
	}
}
