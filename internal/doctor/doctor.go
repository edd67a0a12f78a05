// Package doctor finds problems that would do harm at the next failure: of the master, of a
// machine, or of the store. It is pure: it turns facts into findings. The caller gathers the
// facts (internal/ctl/doctor.go).
//
// Start with Examine. Each check is one function from Facts to findings.
package doctor

import (
	"cmp"
	"slices"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/report"
)

// Facts are the input of the checks. Unknown facts are left out, and then the checks that
// need them find nothing.
type Facts struct {
	Report    report.Report
	Data      *cluster.ClusterData // must have passed ClusterData.Check
	Keepers   map[string]cluster.KeeperInfo
	Sentinels map[string]cluster.SentinelInfo
	Proxies   map[string]cluster.ProxyInfo
	Store     Store
	Clocks    Clocks
	// StoreTimeout is the --store-timeout of the reader, and most likely that of the sentinels.
	StoreTimeout time.Duration
}

// Clocks has, for each process, by how much its clock is ahead of the reader's.
type Clocks map[report.Process]time.Duration

// of returns the clocks of one kind of process, by UID.
func (c Clocks) of(kind report.Kind) map[string]time.Duration {
	out := map[string]time.Duration{}
	for p, ahead := range c {
		if p.Kind == kind {
			out[p.UID] = ahead
		}
	}
	return out
}

// Store describes the store.
type Store struct {
	Etcd    bool
	Members []Member // empty if unknown
	// Unknown says why Members is empty.
	Unknown string
	// WriteTime is the median duration of a few small writes; 0 if unknown.
	WriteTime time.Duration
}

// Member is one server of the store, as store.Member has it.
type Member struct {
	Name        string
	Silence     string
	Version     string
	Learner     bool
	Alarms      []string
	Size, Quota int64
}

// Severity says how serious a finding is.
type Severity string

const (
	Critical Severity = "critical" // clients suffer now, or would at the next failure until someone acts
	Warning  Severity = "warning"  // the next failure would do more harm than necessary
	Note     Severity = "note"     // worth knowing, but may be intended
)

// rank returns 0 for the most serious severity.
func (s Severity) rank() int { return slices.Index([]Severity{Critical, Warning, Note}, s) }

// Finding is a problem with its severity.
type Finding struct {
	Severity Severity `json:"severity"`
	report.Problem
}

// checks has all checks. Findings of equal severity are listed in this order.
var checks = []func(Facts) []Finding{
	present, successor, synchronousStandbys, members, memberVersions, storeSpace, storeSpeed,
	volumes, roomForCopies, archiving, idleSlots, unsafeSettings, standbySettings, pendingRestarts, rewind,
	machines, spares, lifelines, proxies, clocks, versions, postgresqlVersions, contradictions, losses, checksums, passwords,
}

// Examine runs all checks and returns their findings, the most serious first.
func Examine(f Facts) []Finding {
	out := []Finding{}
	for _, check := range checks {
		out = append(out, check(f)...)
	}
	slices.SortStableFunc(out, func(a, b Finding) int { return cmp.Compare(a.Severity.rank(), b.Severity.rank()) })
	return out
}

// find returns a list with one finding, as checks do.
func find(s Severity, code report.Code, text string, next ...report.Step) []Finding {
	return []Finding{{s, report.Problem{Code: code, Text: text, Remedy: next}}}
}

// settings returns the settings of the cluster specification.
func (f Facts) settings() cluster.Settings { return f.Data.Cluster.Spec.Settings() }

// living returns the keepers that have reported lately, including spares.
func (f Facts) living() []report.Keeper {
	return slices.DeleteFunc(slices.Clone(f.Report.Keepers), report.Keeper.Gone)
}

// checkup returns the result of a keeper's last self-check, nil if it has reported none.
func (f Facts) checkup(keeper string) *cluster.Checkup { return f.Keepers[keeper].Checkup }

// setting returns the value of a parameter in a keeper's instance, "" if unknown.
func (f Facts) setting(keeper, name string) string {
	if c := f.checkup(keeper); c != nil {
		return c.Settings[name]
	}
	return ""
}

// with returns the living keepers in whose instance the parameter has that value.
func (f Facts) with(name, value string) []string {
	var out []string
	for _, k := range f.living() {
		if f.setting(k.UID, name) == value {
			out = append(out, k.UID)
		}
	}
	return out
}
