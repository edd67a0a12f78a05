package environment

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/postgresql"
)

// scope says which databases a check opens.
type scope int

const (
	all     scope = iota
	quickly       // as many as quickCheck allows
	failing       // those about which the previous result has a finding
)

// pass collects the results of one check. A database that it can't open, or omits, keeps its previous results.
type pass struct {
	previous cluster.Environment
	// asked has the askedSubjects.
	asked    []cluster.Subject
	isMaster bool

	server postgresql.ServerCheck
	// unchecked has the databases that serve clients and have no result in this pass, by their published names.
	unchecked map[string]bool
	inUse     map[string]string
	findings  map[cluster.Subject]cluster.Finding
	// ofSpec has the subjects that are published even if they work.
	ofSpec []cluster.Subject
}

func (c *Checker) newPass(s snapshot.Snapshot) *pass {
	p := &pass{
		previous:  s.Cluster.DB().Environment(cluster.KeeperInfo{Environment: c.Latest()}),
		asked:     askedSubjects(s),
		isMaster:  s.MasterDB() != nil,
		unchecked: map[string]bool{},
		inUse:     map[string]string{},
		findings:  map[cluster.Subject]cluster.Finding{},
	}
	for _, finding := range parameterFindings(s) {
		p.add(finding)
		p.ofSpec = append(p.ofSpec, finding.Subject)
	}
	return p
}

// parameterFindings returns whether PostgreSQL has accepted the spec's values of the cluster.ResultParameters.
func parameterFindings(s snapshot.Snapshot) (findings []cluster.Finding) {
	parameters := s.Cluster.DB().Spec.PGParameters
	for _, name := range cluster.SortedKeys(parameters) {
		if !slices.Contains(cluster.ResultParameters(), strings.ToLower(name)) {
			continue
		}

		value := parameters[name]
		finding := cluster.Finding{Kind: cluster.SubjectParameter, Name: strings.ToLower(name) + " = " + value}
		if reason, isRejected := s.State.Rejected.Parameter(name, value); isRejected {
			finding.Error = cmp.Or(reason, "invalid value")
		} else {
			finding.Works = s.State.LastGood.Parameters[name] == value
		}
		findings = append(findings, finding)
	}
	return findings
}

func (p *pass) addServer(server postgresql.ServerCheck) {
	p.server = server
	for _, finding := range server.Findings {
		p.add(finding)
	}
	for _, database := range server.Databases {
		name := published(database.Name)
		p.unchecked[name] = database.ServesClients
		if database.Library != "" {
			p.inUse[database.Library] = name
		}
	}
}

func (p *pass) addDatabase(name string, check postgresql.DatabaseCheck) {
	name = published(name)
	p.unchecked[name] = false
	for _, library := range check.Libraries {
		p.inUse[library] = cmp.Or(p.inUse[library], name)
	}
	for _, finding := range check.Findings {
		finding.Database = name
		p.add(finding)
	}
}

// add records a finding, unless its subject has failed already.
func (p *pass) add(finding cluster.Finding) {
	finding.Name, finding.Error = published(finding.Name), published(finding.Error)
	if p.findings[finding.Subject].Error == "" {
		p.findings[finding.Subject] = finding
	}
}

// published returns a text in the form in which it returns from the store, and limits its length.
func published(text string) string { return fmt.Sprintf("%.160s", strings.ToValidUTF8(text, "?")) }

func (p *pass) loginsWork() bool {
	return p.findings[cluster.Subject{Kind: cluster.SubjectLogins}].Works
}

// databases returns the names of the databases to open. Those with earlier findings come first.
func (p *pass) databases(scope scope) []string {
	var first, others []string
	for _, database := range p.server.Databases {
		concerns := func(subject cluster.Subject) bool { return subject.Database == published(database.Name) }
		hasFinding := slices.ContainsFunc(p.previous.Findings, func(f cluster.Finding) bool { return concerns(f.Subject) })
		switch {
		case !database.ServesClients:
		case hasFinding, slices.ContainsFunc(p.asked, concerns):
			first = append(first, database.Name)
		case scope == failing:
		case p.isMaster && database.HasLimit: // the session could cost a client its connection
		default:
			others = append(others, database.Name)
		}
	}
	return append(first, others...)
}

// result returns the environment so far. It has a finding for each of the answered subjects.
func (p *pass) result(answered []cluster.Subject) cluster.Environment {
	result := cluster.Environment{Collations: p.server.Collations, CollationsInUse: maps.Clone(p.inUse)}
	for library, database := range p.previous.CollationsInUse {
		if p.unchecked[database] {
			result.CollationsInUse[library] = database
		}
	}

	findings := map[cluster.Subject]cluster.Finding{}
	for _, subject := range answered {
		findings[subject] = cluster.Finding{Subject: subject}
	}
	for _, finding := range p.previous.Findings {
		if p.unchecked[finding.Database] {
			findings[finding.Subject] = finding
		}
	}
	maps.Copy(findings, p.findings)

	// What fails in many databases counts once, so that it hides nothing else.
	causes := map[cluster.Subject]bool{}
	for _, finding := range slices.SortedFunc(maps.Values(findings), cluster.CompareFindings) {
		cause := finding.Subject
		if cause.Name != "" {
			cause.Database = ""
		}
		isNewFailure := finding.Error != "" && !causes[cause] && len(causes) < cluster.MaxFailures
		if isNewFailure {
			causes[cause] = true
		}
		if isNewFailure || slices.Contains(p.asked, finding.Subject) || slices.Contains(p.ofSpec, finding.Subject) {
			result.Findings = append(result.Findings, finding)
		}
	}
	return result
}
