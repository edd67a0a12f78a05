package harness

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"stolon/internal/event"
)

// Problems returns what "stolonctl status" or "stolonctl doctor" reports; command is one of these words.
func (c *Cluster) Problems(command string) []event.Problem {
	c.t.Helper()
	format := map[string]string{"status": "json-v2", "doctor": "json"}[command]
	out, stderr, _ := c.RunCtl("", command, "--format", format)

	var report struct{ Problems, Findings []event.Problem }
	if err := json.Unmarshal([]byte(out), &report); err != nil {
		c.t.Fatalf("stolonctl %s printed %s%s: %v", command, out, stderr, err)
	}
	return slices.Concat(report.Problems, report.Findings)
}

// AwaitRemedy waits until "stolonctl status" or "stolonctl doctor" suggests a command that contains the text, and
// returns that command.
func (c *Cluster) AwaitRemedy(timeout time.Duration, command, text string) (suggested string) {
	c.t.Helper()
	AwaitEvery(c.t, 500*time.Millisecond, timeout, command+" suggests "+text, func() (string, bool) {
		problems := c.Problems(command)
		for _, p := range problems {
			for _, action := range p.Remedy {
				if strings.Contains(action.Command, text) {
					c.t.Logf("%s: %s", command, p)
					suggested = action.Command
					return "", true
				}
			}
		}
		return fmt.Sprint(problems), false
	})
	return suggested
}

// AwaitProblem waits until "stolonctl status" or "stolonctl doctor" reports a problem that contains the text, in its
// description or its remedy. It returns that problem, and all that were reported with it.
func (c *Cluster) AwaitProblem(timeout time.Duration, command, text string) (found event.Problem, all []event.Problem) {
	c.t.Helper()
	AwaitEvery(c.t, 500*time.Millisecond, timeout, command+" reports "+text, func() (string, bool) {
		all = c.Problems(command)
		i := slices.IndexFunc(all, func(p event.Problem) bool { return strings.Contains(p.String(), text) })
		if i >= 0 {
			found = all[i]
		}
		return fmt.Sprint(all), i >= 0
	})
	c.t.Logf("%s: %s", command, all)
	return found, all
}

// AwaitResolved waits until "stolonctl status" or "stolonctl doctor" has no problem with the code.
func (c *Cluster) AwaitResolved(timeout time.Duration, command string, code event.Code) {
	c.t.Helper()
	AwaitEvery(c.t, 500*time.Millisecond, timeout, command+" no longer reports "+string(code), func() (string, bool) {
		problems := c.Problems(command)
		return fmt.Sprint(problems), !event.Contains(problems, code)
	})
}

// Paste runs a command line in a shell, answers its question with yes, and returns its output. It must succeed.
func (c *Cluster) Paste(timeout time.Duration, line string) string {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	cmd := exec.CommandContext(ctx, "sh", "-c", `stolonctl() { exec "$STCTL_BIN" "$@"; }; `+line)
	cmd.Env = append(cmd.Environ(), c.Environment()...)
	cmd.Stdin = strings.NewReader("yes\n")
	out, err := cmd.CombinedOutput()
	if err != nil {
		c.t.Fatalf("%s: %v\n%s", line, err, out)
	}
	c.t.Logf("$ %s\n%s", line, out)
	return string(out)
}

// WantCtl runs stolonctl, and ends the test unless it exits with the code and prints the text.
func (c *Cluster) WantCtl(code int, text string, args ...string) {
	c.t.Helper()
	stdout, stderr, got := c.RunCtl("", args...)
	if got != code || !strings.Contains(stdout+stderr, text) {
		c.t.Fatalf("stolonctl %v: got exit status %d and %q, want %d and %q", args, got, stdout+stderr, code, text)
	}
	c.t.Logf("stolonctl %v:\n%s%s", args, stdout, stderr)
}
