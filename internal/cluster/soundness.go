package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Soundness says whether a standby's machine can serve what the master's serves. The synchronous list, the election,
// the switchover, the read-only port and "stolonctl status" all use it. The zero value is that of a sound standby.
type Soundness struct {
	// Defects are the subjects that work on the master and not on the standby, the most serious first.
	Defects []Finding
	// AwaitsMaster is true if something fails on the standby that the master's keeper has yet to test.
	AwaitsMaster bool
}

// Severity says what a defect means for clients. The constants are in the order of their seriousness.
type Severity int

// The severities.
const (
	// Sound means that no difference from the master is known.
	Sound Severity = iota
	// ServesPart means that some sessions or statements fail. The standby is the last choice of a failover.
	ServesPart
	// ServesNobody is like ServesPart, but every login fails.
	ServesNobody
	// GivesWrongResults means that queries succeed with other results than the master's. The standby gets no readers,
	// and only --force makes it the master.
	GivesWrongResults
)

// Soundness compares the environment of a standby with that of the master. infos has the keepers' heartbeats by UID,
// and may be nil to compare what is recorded.
//
// A failure counts only once the master's keeper has found that the same subject works there. So a mistake that
// concerns all machines, or a database that is just being created or dropped, makes no standby unsound.
func (d *DB) Soundness(master *DB, infos map[string]KeeperInfo) Soundness {
	own, masters := d.Status.Environment, master.Status.Environment
	if infos != nil {
		own, masters = d.Environment(infos[d.Spec.KeeperUID]), master.Environment(infos[master.Spec.KeeperUID])
	}

	var s Soundness
	for _, library := range SortedKeys(own.Collations) {
		version, mastersVersion := own.Collations[library], masters.Collations[library]
		database := cmp.Or(masters.CollationsInUse[library], own.CollationsInUse[library])
		if version != mastersVersion && mastersVersion != "" && database != "" {
			subject := Subject{Kind: SubjectCollations, Name: library, Database: database}
			s.Defects = append(s.Defects, Finding{Subject: subject, Error: version + " instead of " + mastersVersion})
		}
	}

	masterChecks := len(masters.Collations) > 0
	for _, failure := range own.Failures() {
		atMaster, isTested := masters.Finding(failure.Subject)
		if atMaster.Works {
			s.Defects = append(s.Defects, failure)
		}
		s.AwaitsMaster = s.AwaitsMaster || (masterChecks && !isTested)
	}
	slices.SortFunc(s.Defects, CompareFindings)
	return s
}

// Severity returns that of the most serious defect.
func (s Soundness) Severity() Severity {
	if len(s.Defects) == 0 {
		return Sound
	}
	return s.Defects[0].Kind.Severity()
}

// String returns the predicate of a sentence about an unsound standby, such as "would give wrong results: ...".
func (s Soundness) String() string {
	var reasons []string
	for _, defect := range s.Defects {
		reasons = append(reasons, defect.String())
	}
	if s.Severity() == GivesWrongResults {
		return "would give wrong results: " + strings.Join(reasons, "; ")
	}
	return "can't serve all that the master serves: " + strings.Join(reasons, "; ")
}

// Repair says what an operator must do after making the unsound standby the master.
func (s Soundness) Repair() string {
	var repairs []string
	for _, defect := range s.Defects {
		switch defect.Kind {
		case SubjectCollations:
			repairs = append(repairs, "run REINDEX in each database")
		case SubjectParameter:
			repairs = append(repairs, "set the rejected parameter to a value that exists there")
		default:
			repairs = append(repairs, "install what is missing there")
		}
	}
	return strings.Join(slices.Compact(repairs), ", and ")
}

// Severity returns what it means if a subject of this kind works only on the master.
func (k SubjectKind) Severity() Severity {
	switch k {
	case SubjectCollations, SubjectParameter:
		return GivesWrongResults
	case SubjectLogins:
		return ServesNobody
	}
	return ServesPart
}

// CompareFindings orders findings by their subjects, the most serious first.
func CompareFindings(a, b Finding) int {
	return cmp.Or(
		cmp.Compare(b.Kind.Severity(), a.Kind.Severity()),
		cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Database, b.Database))
}

// String describes a failure as a clause.
func (f Finding) String() string {
	switch f.Kind {
	case SubjectCollations:
		return fmt.Sprintf("it has other collations than the master (%s %s, used in database %s)",
			f.Name, f.Error, f.Database)
	case SubjectParameter:
		return fmt.Sprintf("it rejects %s (%s)", f.Name, f.Error)
	case SubjectLogins:
		return fmt.Sprintf("every login fails (%s)", f.Error)
	case SubjectDatabase:
		return fmt.Sprintf("it can't open database %s (%s)", f.Database, f.Error)
	case SubjectLibrary:
		return fmt.Sprintf("it can't load the library %s, which a role preloads (%s)", f.Name, f.Error)
	}
	return fmt.Sprintf("it can't use the %s %s in database %s (%s)", f.Kind, f.Name, f.Database, f.Error)
}
