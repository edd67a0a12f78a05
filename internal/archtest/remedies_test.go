package archtest

import (
	"regexp"
	"testing"
)

// An action with a command is shown as "To DO: COMMAND", so DO must begin with a verb.
func TestActionsWithACommandBeginWithAVerb(t *testing.T) {
	const (
		noVerb = `"(if|unless|when|or|and|otherwise|then) `
		// The first text that these functions get is the purpose of their command.
		helpers = `\b(adopt|lastResort|failMaster|removeKeeper|setParameter|patchSpec)\([^"()]*`
	)
	conjunction := regexp.MustCompile(`Do:\s+` + noVerb + `[^{}]*Command:|` + helpers + noVerb)
	for _, path := range findFiles(t, "internal", ".go") {
		for _, action := range conjunction.FindAllString(readFile(t, path), -1) {
			t.Errorf("%s: %s", path, action)
		}
	}
}
