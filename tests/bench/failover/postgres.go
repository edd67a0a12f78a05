package main

import (
	"regexp"
	"time"

	"stolon/tests/harness"
)

// The first and the last line that PostgreSQL logs about each of its parts in a change of master.
var (
	shutdownLines  = between("received fast shutdown request", "(?:checkpoint complete|database system is shut down)")
	promotionLines = between("received promote request", "database system is ready to accept connections")
)

// between matches PostgreSQL's log from one message to the next of another kind, and captures the times of both.
func between(first, last string) *regexp.Regexp {
	const prefix = `^(\S+ \S+) \S+ \[\d+\] LOG:  `
	return regexp.MustCompile(`(?ms)` + prefix + first + `.*?` + prefix + last)
}

// postgresTime returns how long PostgreSQL itself took to shut the old master down and to promote the new one,
// according to the logs since the marks. A part that did not occur counts as 0.
func postgresTime(old, next *harness.Keeper, marks map[*harness.Keeper]int) time.Duration {
	return loggedTime(old.Log()[marks[old]:], shutdownLines) + loggedTime(next.Log()[marks[next]:], promotionLines)
}

func loggedTime(log string, lines *regexp.Regexp) time.Duration {
	match := lines.FindStringSubmatch(log)
	if match == nil {
		return 0
	}
	began, _ := time.Parse(time.DateTime, match[1]) // the default log_line_prefix
	ended, _ := time.Parse(time.DateTime, match[2])
	return ended.Sub(began)
}

func logMarks(c *harness.Cluster) map[*harness.Keeper]int {
	marks := map[*harness.Keeper]int{}
	for _, k := range c.Keepers {
		marks[k] = k.Mark()
	}
	return marks
}
