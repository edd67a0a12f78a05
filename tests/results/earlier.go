package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// earlierMark follows the commit of a result if the programs have changed since that commit.
//
// The mark is stored in results.txt, and only this command updates it. The pages are rendered from that file alone, so
// their test needs no history, and a later commit doesn't make it fail.
const earlierMark = " (earlier)"

// markEarlier returns the text of results.txt with the marks brought up to date. A result keeps its mark, or its lack
// of one, if changedSince fails for its commit.
func markEarlier(text string, changedSince func(commit string) (bool, error)) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		match := resultLine.FindStringSubmatch(strings.TrimSpace(line))
		if match == nil || match[resultLine.SubexpIndex("commit")] == "" {
			b.WriteString(line)
			continue
		}

		commit := match[resultLine.SubexpIndex("commit")]
		changed, err := changedSince(strings.TrimSuffix(commit, ".dirty"))
		switch {
		case err != nil:
			fmt.Fprintln(os.Stderr, "results: leaving the mark of a result as it is:", err)
		case changed && match[resultLine.SubexpIndex("earlier")] == "":
			line = strings.Replace(line, commit, commit+earlierMark, 1)
		case !changed:
			line = strings.Replace(line, commit+earlierMark, commit, 1)
		}
		b.WriteString(line)
	}
	return b.String()
}

// programsChangedSince reports whether the sources of the programs in the working tree differ from those of the commit.
// It fails without git, and in a clone that lacks the commit.
func programsChangedSince(commit string) (bool, error) {
	diff := exec.Command("git", "diff", "--name-only", commit, "--", "cmd", "internal", "go.mod", "go.sum",
		":!*_test.go", ":!*/testdata/*", ":!*test/*") // the last pattern matches packages such as pgtest
	files, err := diff.Output()

	var exit *exec.ExitError
	if errors.As(err, &exit) {
		reason, _, _ := strings.Cut(string(exit.Stderr), "\n")
		return false, fmt.Errorf("compare with %s: %s", commit, reason)
	}
	if err != nil {
		return false, fmt.Errorf("compare with %s: %w", commit, err)
	}
	return len(files) > 0, nil
}
