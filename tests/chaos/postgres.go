package main

import (
	"regexp"
	"time"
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

// postgresTime returns how long PostgreSQL itself has taken since the marks to shut the old master down and to promote
// the new one, according to the logs. A part that did not occur counts as 0, as does Patroni.
func (s *site) postgresTime(marks logMarks) (total time.Duration) {
	for p := range marks {
		lines := promotionLines
		if p == s.master().Process {
			lines = shutdownLines
		}
		began, ended := loggedTimes(marks.since(p), lines)
		total += ended.Sub(began)
	}
	return total
}

// timeToFirstCommit returns the time from the end of a promotion after the marks to the next acknowledgement, or 0.
func (s *site) timeToFirstCommit(marks logMarks) time.Duration {
	for p := range marks {
		_, promoted := loggedTimes(marks.since(p), promotionLines)
		if acks := since(acknowledgementTimes(s.writers), promoted); !promoted.IsZero() && len(acks) > 0 {
			return acks[0].Sub(promoted)
		}
	}
	return 0
}

// loggedTimes returns zero times if the log lacks the lines.
func loggedTimes(log string, lines *regexp.Regexp) (began, ended time.Time) {
	if match := lines.FindStringSubmatch(log); match != nil {
		began, _ = time.ParseInLocation(time.DateTime, match[1], time.Local) // the default log_line_prefix
		ended, _ = time.ParseInLocation(time.DateTime, match[2], time.Local)
	}
	return began, ended
}
