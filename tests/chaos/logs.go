package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"stolon/tests/lib/harness"
)

// processes returns stolon's daemons.
func (s *site) processes() (all []*harness.Process) {
	for _, k := range s.Keepers {
		all = append(all, k.Process)
	}
	for i := range s.Sentinels {
		all = append(all, s.Sentinels[i].Process, s.Proxies[i].Process)
	}
	return all
}

// logMarks has a position in the log of each daemon. A missing one is the beginning.
type logMarks map[*harness.Process]int

func (s *site) markLogs() logMarks {
	marks := logMarks{}
	for _, p := range s.processes() {
		marks[p] = p.Mark()
	}
	return marks
}

// since returns what the daemon has logged after its mark. A keeper's log includes that of PostgreSQL.
func (m logMarks) since(p *harness.Process) string { return p.Log()[m[p]:] }

// saveLogs saves the status, the history, and what the daemons have logged since the marks. It returns the directory.
func (s *site) saveLogs(name string, marks logMarks) (dir string) {
	dir, err := os.MkdirTemp(cmp.Or(os.Getenv("STOLON_TEST_LOGS"), "/tmp"), "stolon-"+name+"-")
	if err != nil {
		s.t.Logf("save the logs: %v", err)
		return ""
	}
	for _, p := range s.processes() {
		s.saveLog(dir, p.Name, marks.since(p))
	}
	for _, command := range [][]string{{"status"}, {"history", "--last", "0"}, {"clusterdata", "read"}} {
		stdout, stderr, _ := s.RunCtl("", command...)
		s.saveLog(dir, command[0], stdout+stderr)
	}
	s.t.Logf("the logs are in %s", dir)
	return dir
}

func (s *site) saveLog(dir, name, text string) {
	if err := os.WriteFile(filepath.Join(dir, name+".log"), []byte(text), 0o644); err != nil {
		s.t.Logf("save the logs: %v", err)
	}
}

// printExcerpts prints the status, the history, and the end of each keeper's log. A CI system may keep only the output,
// and a seed repeats the choices but not the timing.
func (s *site) printExcerpts() {
	const maxLines = 20

	for _, command := range []string{"status", "history"} {
		stdout, stderr, _ := s.RunCtl("", command)
		fmt.Printf("stolonctl %s:\n%s%s", command, stdout, stderr)
	}
	for _, k := range s.Keepers {
		lines := slices.Collect(strings.Lines(k.Log()))
		fmt.Printf("the log of %s ends with:\n%s", k.UID, strings.Join(lines[max(0, len(lines)-maxLines):], ""))
	}
}
