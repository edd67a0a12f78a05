package archtest

import (
	"regexp"
	"testing"
)

// An action with a command is shown as "To DO: COMMAND", so DO must begin with a verb.
func TestActionsWithACommandBeginWithAVerb(t *testing.T) {
	conjunction := regexp.MustCompile(`Do:\s+"(if|unless|when|or|and|otherwise|then) [^{}]*Command:`)
	for _, path := range findFiles(t, "internal", ".go") {
		for _, action := range conjunction.FindAllString(readFile(t, path), -1) {
			t.Errorf("%s: %s", path, action)
		}
	}
}
