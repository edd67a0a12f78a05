package main

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
)

// An outcome is the second field of a line of results.txt.
type outcome string

const (
	passed outcome = "passed"
	failed outcome = "failed"
	notRun outcome = "not-run"
)

func (o outcome) String() string { return strings.ReplaceAll(string(o), "-", " ") }

// A job is a job of the scheduled workflow, with its last result.
type job struct {
	name      string
	arguments string // of ./test
	outcome   outcome
	date      string
	commit    string
	earlier   bool // the programs have changed since the commit
	note      string
}

// result returns the outcome for a table.
func (j *job) result() string {
	if j.earlier {
		return j.outcome.String() + earlierMark
	}
	return j.outcome.String()
}

type jobList []*job

var (
	// jobEntry matches an element of scheduled_jobs in jobsScript.
	jobEntry = regexp.MustCompile(`"(\w+): (.*)"`)

	// resultLine matches a line of results.txt.
	resultLine = regexp.MustCompile(`^(?P<job>\w+) (?:not-run|(?P<outcome>passed|failed) ` +
		`(?P<date>\d{4}-\d\d-\d\d) (?P<commit>[0-9a-f]{7,}(?:\.dirty)?)(?P<earlier> \(earlier\))?)` +
		`(?: (?P<note>[^|]*))?$`)
)

// scheduledJobs returns the jobs that the text of jobsScript lists, without results.
func scheduledJobs(script string) jobList {
	_, list, _ := strings.Cut(script, "\nscheduled_jobs=(\n")
	list, _, _ = strings.Cut(list, "\n)\n")

	var jobs jobList
	for _, entry := range jobEntry.FindAllStringSubmatch(list, -1) {
		jobs = append(jobs, &job{name: entry[1], arguments: entry[2], outcome: notRun})
	}
	return jobs
}

func (jobs jobList) find(name string) (*job, error) {
	for _, j := range jobs {
		if j.name == name {
			return j, nil
		}
	}
	return nil, fmt.Errorf("unknown job %q; './test scheduled' lists them", name)
}

// addResults gives the jobs their results from the text of results.txt.
func (jobs jobList) addResults(text string) error {
	for line := range strings.SplitSeq(text, "\n") {
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		match := resultLine.FindStringSubmatch(line)
		if match == nil {
			return fmt.Errorf("%q has neither of the forms that the top of %s shows", line, resultsFile)
		}
		field := func(name string) string { return match[resultLine.SubexpIndex(name)] }

		j, err := jobs.find(field("job"))
		if err != nil {
			return err
		}
		j.outcome = cmp.Or(outcome(field("outcome")), notRun)
		j.date = field("date")
		j.commit = field("commit")
		j.earlier = field("earlier") != ""
		j.note = field("note")
	}
	return nil
}

// replaceLine returns the text of results.txt with newLine at its end, and without other lines of the same job.
func replaceLine(text, newLine string) string {
	name, _, _ := strings.Cut(newLine, " ")
	var b strings.Builder
	for line := range strings.Lines(text) {
		if !strings.HasPrefix(line, name+" ") {
			fmt.Fprintln(&b, strings.TrimSpace(line))
		}
	}
	return b.String() + newLine + "\n"
}
