package reconcile

import (
	"slices"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
)

// Refused is what PostgreSQL was seen not to take of what the cluster asks.
type Refused struct {
	Parameters map[string]conf.Refusal
	Reverted   map[string]Reverted
	HBA        *HBAFileError // nil: none
}

// HBAFileError is a pgHBA that PostgreSQL doesn't take, for the line At.
type HBAFileError struct {
	Lines  []string
	At     int
	Reason string
}

// Reverted is a parameter whose new value PostgreSQL did not start with.
type Reverted struct {
	Asked  string // "": the parameter was taken away
	Before string // that it last ran with
}

// Before returns the values that parameters of the db go back to, because PostgreSQL did
// not start with those asked for. Which of them was to blame isn't known, so all are
// tried again as soon as anything else is asked of one.
func (r Refused) Before(db *cluster.DB) map[string]string {
	before := map[string]string{}
	for name, p := range r.Reverted {
		if p.Asked != db.Spec.PGParameters[name] {
			return nil
		}
		before[name] = p.Before
	}
	return before
}

// HBALines are the last pgHBA lines that PostgreSQL took; its JSON is the file
// hbastate.
type HBALines struct {
	Known bool     `json:"known"`
	Lines []string `json:"lines"` // nil: pgHBA wasn't set
}

// Are reports whether PostgreSQL took these lines last.
func (l HBALines) Are(lines []string) bool {
	return l.Known && (l.Lines == nil) == (lines == nil) && slices.Equal(l.Lines, lines)
}

// When returns the lines that PostgreSQL is known to take when it runs so: it takes those that
// it gets while pgHBA isn't set.
func (l HBALines) When(run Run) HBALines {
	if run.DB.Spec.PGHBA == nil {
		return HBALines{Known: true}
	}
	return l
}

// userHBA returns the user's lines for pg_hba.conf. PostgreSQL doesn't start
// with a line that it doesn't take, and doesn't read the others either: so lines
// that it has not been seen to take are left out of a start, and given to it
// once it runs. If it refuses them, those that it took before stay; where there
// are none, those before the one at fault, which mean the same without the rest.
func (in Input) userHBA(db *cluster.DB) []string {
	want, taken := db.Spec.PGHBA, in.Own.HBA
	refused := in.Own.Refused.HBA
	switch {
	case want == nil || taken.Are(want):
		return want
	case refused != nil && slices.Equal(refused.Lines, want):
		if taken.Known {
			return slices.Clone(taken.Lines)
		}
		return slices.Concat([]string{}, want[:min(refused.At, len(want))])
	case !in.Seen.Running:
		return []string{}
	}
	return want
}

// EndsWith reports whether the lines of pg_hba.conf end with these.
func EndsWith(hba, lines []string) bool {
	return len(hba) >= len(lines) && slices.Equal(hba[len(hba)-len(lines):], lines)
}
