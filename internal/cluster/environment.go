package cluster

// Replication gives every standby the master's data, but not its libraries, locales and time zones. So each keeper
// tests what the data needs of its machine, and [DB.Soundness] compares a standby's results with the master's
// (protocol.md S28).

// Environment is what a keeper has found about its machine. The zero value means that nothing is known.
type Environment struct {
	// Collations has the versions of the collation libraries, by "libc" and "ICU".
	Collations map[string]string `json:"collations,omitempty"`
	// CollationsInUse names, for each library that sorts any data, one database with such data.
	CollationsInUse map[string]string `json:"collationsInUse,omitempty"`
	// Findings has the first MaxFailures failures, and the result for each parameter of the spec that can be a Subject.
	// The master also has a finding for each subject that fails on a standby, and a standby for each extension that
	// fails on the master.
	Findings []Finding `json:"findings,omitempty"`
}

// MaxFailures limits the failures of an Environment, which is part of the cluster data.
const MaxFailures = 20

// EnvironmentReport is the part of a heartbeat that has the Environment.
type EnvironmentReport struct {
	// Checked is nil until the keeper's process has been able to query its instance.
	Checked *Environment `json:"checked,omitempty"`
	// Request is the ID of the last ConnectionRequest that the keeper has answered with a new check.
	Request string `json:"request,omitempty"`
}

// Subject is something that may work on one machine, and not on another.
type Subject struct {
	Kind SubjectKind `json:"kind"`
	// Name is "" for SubjectLogins and SubjectDatabase. For SubjectParameter it includes the value.
	Name string `json:"name,omitempty"`
	// Database is "" if the subject concerns the whole instance.
	Database string `json:"database,omitempty"`
}

// SubjectKind is the kind of a Subject.
type SubjectKind string

// The kinds of subjects.
const (
	SubjectCollations SubjectKind = "collations" // a library's order of text; only Soundness has such findings
	SubjectParameter  SubjectKind = "parameter"  // a value of one of ResultParameters, for all or some sessions
	SubjectLogins     SubjectKind = "logins"     // a login that loads the libraries of a client's session
	SubjectDatabase   SubjectKind = "database"   // such a login at one database, and a query
	SubjectLibrary    SubjectKind = "library"    // a library that the sessions of some role load
	SubjectLocale     SubjectKind = "locale"     // the locale of a collation that is in use
	SubjectExtension  SubjectKind = "extension"  // the files of an installed extension
)

// ResultParameters returns the parameters that change the results of queries, and whose values name files of the
// machine. PostgreSQL continues with another value if it rejects one.
func ResultParameters() []string {
	return []string{"lc_monetary", "lc_numeric", "lc_time", "timezone", "timezone_abbreviations"}
}

// Finding is the result of the test of a Subject. If neither Works nor Error is set, the test has proved nothing.
type Finding struct {
	Subject
	Works bool   `json:"works,omitempty"`
	Error string `json:"error,omitempty"`
}

// Failures returns the findings that have an Error.
func (e Environment) Failures() (failures []Finding) {
	for _, f := range e.Findings {
		if f.Error != "" {
			failures = append(failures, f)
		}
	}
	return failures
}

// Finding returns the finding about the subject, if there is one.
func (e Environment) Finding(subject Subject) (_ Finding, exists bool) {
	for _, f := range e.Findings {
		if f.Subject == subject {
			return f, true
		}
	}
	return Finding{}, false
}

// Environment returns the environment in the heartbeat of the DB's keeper, which may be the zero value. It returns the
// recorded one while the keeper can't check its own, because that is when an election needs it.
func (d *DB) Environment(info KeeperInfo) Environment {
	switch report := info.Environment; {
	case report != nil && report.Checked != nil:
		return *report.Checked
	case report == nil && info.InfoUID != "": // this version of the keeper would never correct the record
		return Environment{}
	}
	return d.Status.Environment
}
