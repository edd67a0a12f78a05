package main

import (
	"fmt"
	"strings"
)

// A version is a version of a dependency, with the job that tests it. The job is "" if there is none.
type version struct{ name, job string }

// dependencies are the rows of the table in doc/support.md. The job "all" uses the PostgreSQL of Debian 12, and the
// etcd that examples/packaging/tools pins.
var dependencies = []struct {
	name     string
	versions []version
}{
	{"PostgreSQL", []version{
		{"13", "pg13"},
		{"14", ""},
		{"15", "all"},
		{"16", ""},
		{"17", "pg17"},
		{"18", "pg18"},
		{"19, a prerelease", "pg19"},
	}},
	{"Upgrade of PostgreSQL", []version{{"from 15 to 17", "upgrade"}, {"from 17 to 18", "upgrade17to18"}}},
	{"etcd", []version{{"3.4", "etcd34"}, {"3.7", "all"}}},
	{"Consul", []version{{"1.22", "consul"}}},
	{"Kubernetes", []version{{"1.37 as a store", "apiserver"}, {"1.37 with Helm 4", "kubernetes"}}},
}

// resultTable returns the last result of each job in Markdown.
func resultTable(jobs jobList) string {
	var b strings.Builder
	b.WriteString("\n| job | command | last result | date | commit |\n|---|---|---|---|---|\n")
	for _, j := range jobs {
		result := j.result()
		if j.note != "" {
			result += ": " + j.note
		}
		fmt.Fprintf(&b, "| %s | `./test %s` | %s | %s | %s |\n", j.name, j.arguments, result, j.date, j.commit)
	}
	return b.String() + "\n"
}

// versionTable returns the last result of each version of each dependency in Markdown.
func versionTable(jobs jobList) (string, error) {
	var b strings.Builder
	b.WriteString("\n| version | last result of its suite | date |\n|---|---|---|\n")
	for _, dependency := range dependencies {
		for _, v := range dependency.versions {
			j := &job{outcome: notRun}
			if v.job != "" {
				var err error
				if j, err = jobs.find(v.job); err != nil {
					return "", err
				}
			}

			result := j.result()
			if j.outcome != passed {
				result = "**" + result + "**"
			}
			fmt.Fprintf(&b, "| %s %s | %s | %s |\n", dependency.name, v.name, result, j.date)
		}
	}
	return b.String() + "\n", nil
}
