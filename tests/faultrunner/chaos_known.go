package main

import (
	"slices"
	"strings"

	"stolon/internal/status"
)

// knownExceptions are defects of stolon that have not been fixed yet. Chaos counts them but doesn't fail for them,
// unless -strict is given. Delete an entry with the commit that fixes its defect.
var knownExceptions = []struct {
	name    string
	symptom symptom
	matches func(*trial, finding) bool
}{
	// The condition is "impaired", which means that clients are served, although none can commit.
	{"impaired-without-commits", falseService, func(_ *trial, f finding) bool {
		// The cluster may still be called healthy at first.
		overdue := f.samples[0].at.Add(falseServiceDelay)
		return !slices.ContainsFunc(f.samples, func(s statusSample) bool {
			return s.Condition != status.Impaired && s.at.After(overdue)
		})
	}},
	// The condition is "interrupted" while a switchover is being prepared and clients are still served.
	{"interrupted-while-preparing", falseOutage, func(_ *trial, f finding) bool {
		return !slices.ContainsFunc(f.samples, func(s statusSample) bool {
			return s.Condition != status.Interrupted || !strings.Contains(strings.ToLower(s.Summary), "switchover")
		})
	}},
}

// knownException returns the name of the exception that covers the finding, or "".
func knownException(x *trial, f finding) string {
	for _, e := range knownExceptions {
		if e.symptom == f.symptom && e.matches(x, f) {
			return e.name
		}
	}
	return ""
}
