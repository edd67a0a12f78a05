package main

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
)

// A scenario is a fault in one kind of cluster.
type scenario struct {
	fault       int // an index into faults
	synchronous bool
	inUse       bool
	proxies     string // such as ", 60 proxies"; "" for one on each host
}

// A result is the summary of the runs of one system in one scenario.
type result struct {
	scenario
	system          int  // an index into systems
	hostList        bool // the client had a list of the instances, instead of a proxy
	runs            string
	median, maximum time.Duration
	storeElection   time.Duration // median; 0 if the store kept its leader

	setup, line string // as in the file
}

// summaryLine matches the summaries that "./test measure" prints.
var summaryLine = regexp.MustCompile(`^(?P<system>\S+), (?P<fault>\S+), sync (?P<sync>\w+)(?P<inUse>, in use)?` +
	`(?P<proxies>, \d+ proxies)?(?P<hostList>, host list)?: ` +
	`n (?P<n>\d+), median (?P<median>[^,]+), maximum (?P<maximum>[^,]+),.*?` +
	`(?:median of the store's election (?P<election>\S+ s).*)?$`)

// A term is a value of a flag of "./test measure", and its description for readers.
type term struct{ name, description string }

// faults has the values of -fault that "./test bench" uses, in the order of the table.
var faults = []term{
	{"switchover", "switchover"},
	{"kill-master-postgres", "only the master's PostgreSQL is killed"},
	{"kill-master", "the master is killed with its manager"},
	{"silent-master", "the master's host is silent"},
	{"power-cut", "all hosts return after a power cut"},
	{"slow-sync-standby", "a synchronous standby is slow for 25 s (time below half of the commit rate)"},
	{"silent-sync-standby", "the synchronous standby's host is silent"},
	{"freeze-store", "the store is frozen"},
	{"drop-master-port", "the master's port is blocked"},
	{"bulk-kill-master", "the master is killed with its manager during a bulk load"},
	{"boundary-kill-master", "the master is killed with its manager inside a WAL record, after a bulk load"},
	{"lagging-switchover", "switchover while the potential standby lags by 80 MB"},
}

// systems is the same for -system.
var systems = []term{
	{"stolon", "stolon"},
	{"patroni", "Patroni"},
	{"patroni-fastest", "Patroni, shortest timeouts"},
	{"patroni-quorum", "Patroni, quorum commit"},
}

func indexOf(terms []term, name string) int {
	return slices.IndexFunc(terms, func(t term) bool { return t.name == name })
}

// compareRows defines the order of the table. It returns 0 for two results of the same row.
func compareRows(a, b result) int {
	return cmp.Or(cmp.Compare(a.variant(), b.variant()), cmp.Compare(a.fault, b.fault),
		cmp.Compare(a.usage(), b.usage()), cmp.Compare(a.system, b.system), cmp.Compare(a.route(), b.route()))
}

// readResults returns the last result of each row that the files have, in the order of the table.
func readResults(paths ...string) (results []result, err error) {
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}

		setup := ""
		for i, line := range strings.Split(strings.TrimSpace(string(text)), "\n") {
			if comment, ok := strings.CutPrefix(line, "# "); ok {
				setup = comment
				continue
			}
			r, err := parseResult(line)
			if err != nil {
				return nil, fmt.Errorf("%s:%d: %w", path, i+1, err)
			}
			r.setup = setup
			r.line = line
			results = slices.DeleteFunc(results, func(earlier result) bool { return compareRows(earlier, r) == 0 })
			results = append(results, r)
		}
	}
	slices.SortFunc(results, compareRows)
	return results, nil
}

// formatResults returns the content of a file for readResults.
func formatResults(results []result) string {
	var b strings.Builder
	for i, r := range results {
		if i == 0 || r.setup != results[i-1].setup {
			fmt.Fprintln(&b, "#", r.setup)
		}
		fmt.Fprintln(&b, r.line)
	}
	return b.String()
}

func parseResult(line string) (result, error) {
	fields := map[string]string{}
	for i, value := range summaryLine.FindStringSubmatch(line) {
		fields[summaryLine.SubexpNames()[i]] = value
	}

	r := result{
		fault:       indexOf(faults, fields["fault"]),
		synchronous: fields["sync"] == "true",
		inUse:       fields["inUse"] != "",
		proxies:     fields["proxies"],
		system:      indexOf(systems, fields["system"]),
		hostList:    fields["hostList"] != "",
		runs:        fields["n"],
	}
	if r.fault < 0 || r.system < 0 {
		return result{}, fmt.Errorf("%q is not the summary of a fault and a system that results.go describes", line)
	}

	for name, d := range map[string]*time.Duration{
		"median": &r.median, "maximum": &r.maximum, "election": &r.storeElection,
	} {
		var err error
		if *d, err = time.ParseDuration(strings.ReplaceAll(cmp.Or(fields[name], "0"), " ", "")); err != nil {
			return result{}, fmt.Errorf("%s: %w", name, err)
		}
	}
	return r, nil
}
