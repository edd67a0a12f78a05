package main

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"strings"
	"time"
)

// A scenario is a fault in one kind of cluster.
type scenario struct {
	fault       string // its description
	synchronous bool
	inUse       bool
	proxies     string // such as ", 60 proxies"; "" for one on each host
}

// A result is the summary of the runs of one system in one scenario.
type result struct {
	scenario
	system          string
	runs            string
	median, maximum time.Duration
	storeElection   time.Duration // median; 0 if the store kept its leader
}

// summaryLine matches the summaries that "./test measure" prints.
var summaryLine = regexp.MustCompile(`^(?P<system>\S+), (?P<fault>\S+), sync (?P<sync>\w+)(?P<inUse>, in use)?` +
	`(?P<proxies>, \d+ proxies)?: n (?P<n>\d+), median (?P<median>[^,]+), maximum (?P<maximum>[^,]+),.*?` +
	`(?:median of the store's election (?P<election>\S+ s).*)?$`)

// faults describes the values of the flag -fault that "./test bench" uses.
var faults = map[string]string{
	"kill-master":          "the master is killed",
	"switchover":           "switchover",
	"bulk-kill-master":     "the master is killed during a bulk load",
	"boundary-kill-master": "the master is killed inside a WAL record, after a bulk load",
	"lagging-switchover":   "switchover while the spare standby lags by 80 MB",
	"silent-master":        "the master's host is silent",
	"drop-master-port":     "the master's port is blocked",
	"silent-sync-standby":  "the synchronous standby's host is silent",
	"freeze-store":         "the store is frozen",
}

// systems describes the values of the flag -system.
var systems = map[string]string{
	"stolon":          "stolon",
	"patroni":         "Patroni",
	"patroni-fastest": "Patroni, shortest timeouts",
}

// readResults returns the text of the file's comments, and its results.
func readResults(path string) (header string, results []result, err error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return "", nil, err
	}

	for i, line := range strings.Split(string(text), "\n") {
		if comment, ok := strings.CutPrefix(line, "#"); ok {
			header += strings.TrimSpace(comment) + "\n"
			continue
		}
		if line == "" {
			continue
		}
		r, err := parseResult(line)
		if err != nil {
			return "", nil, fmt.Errorf("%s:%d: %w", path, i+1, err)
		}
		results = append(results, r)
	}
	return header, results, nil
}

func parseResult(line string) (result, error) {
	fields := map[string]string{}
	for i, value := range summaryLine.FindStringSubmatch(line) {
		fields[summaryLine.SubexpNames()[i]] = value
	}

	r := result{
		scenario: scenario{
			fault:       faults[fields["fault"]],
			synchronous: fields["sync"] == "true",
			inUse:       fields["inUse"] != "",
			proxies:     fields["proxies"],
		},
		system: systems[fields["system"]],
		runs:   fields["n"],
	}
	if r.fault == "" || r.system == "" {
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
