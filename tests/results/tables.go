package main

import (
	"fmt"
	"strings"
)

// A version is a version of a dependency, with the job that tests it.
type version struct{ name, job string }

// dependencies are the rows of the table in doc/support.md. The job "all" uses the PostgreSQL of Debian 12, and the
// etcd that examples/packaging/tools pins.
var dependencies = []struct {
	name, supported string
	versions        []version
}{
	{"PostgreSQL", "13 to 19", []version{
		{"13", "pg13"}, {"15", "all"}, {"17", "pg17"}, {"18", "pg18"}, {"a prerelease of 19", "pg19"},
	}},
	{"etcd", "3.4 or later", []version{{"3.4", "etcd34"}, {"3.7", "all"}}},
	{"Consul", "as a store", []version{{"1.22", "consul"}}},
	{"Kubernetes", "as a store and platform", []version{
		{"1.37 as a store", "apiserver"}, {"1.37 with Helm 4", "kubernetes"},
	}},
}

// resultTable returns the last result of each job in Markdown.
func resultTable(jobs jobList) string {
	var b strings.Builder
	b.WriteString("\n| job | command | last result | date | commit |\n|---|---|---|---|---|\n")
	for _, j := range jobs {
		result := j.outcome.String()
		if j.note != "" {
			result += ": " + j.note
		}
		fmt.Fprintf(&b, "| %s | `./test %s` | %s | %s | %s |\n", j.name, j.arguments, result, j.date, j.commit)
	}
	return b.String() + "\n"
}

// versionTable returns the versions of each dependency in Markdown, divided by whether their job has passed.
func versionTable(jobs jobList) (string, error) {
	var b strings.Builder
	b.WriteString("\n| | supported | suite passed | suite not run, or failed |\n|---|---|---|---|\n")
	for _, dependency := range dependencies {
		var tested, others []string
		for _, v := range dependency.versions {
			j, err := jobs.find(v.job)
			if err != nil {
				return "", err
			}
			switch j.outcome {
			case passed:
				tested = append(tested, v.name)
			case failed:
				others = append(others, v.name+" (**failed**)")
			case notRun:
				others = append(others, v.name)
			}
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n",
			dependency.name, dependency.supported, strings.Join(tested, ", "), strings.Join(others, ", "))
	}
	return b.String() + "\n", nil
}
