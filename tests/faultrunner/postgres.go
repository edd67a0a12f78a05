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

// timePostgres returns a function that says how long PostgreSQL itself has taken since this call to shut the old master
// down and to promote the new one, according to the logs. A part that did not occur counts as 0, as does Patroni.
func (s *site) timePostgres() func() time.Duration {
	marks := map[*harness.Keeper]int{}
	if s.Cluster != nil {
		for _, k := range s.Keepers {
			marks[k] = k.Mark()
		}
	}

	return func() (total time.Duration) {
		for k, mark := range marks {
			lines := promotionLines
			if k == s.master() {
				lines = shutdownLines
			}
			total += loggedTime(k.Log()[mark:], lines)
		}
		return total
	}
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
