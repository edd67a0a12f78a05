package cluster

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Window is a daily time window, in UTC.
type Window struct{ from, to time.Duration } // since midnight

// ParseWindow parses a window such as "02:00-04:00". If the end precedes the start, the window spans
// midnight. "00:00-24:00" is the whole day.
func ParseWindow(s string) (Window, error) {
	from, to, _ := strings.Cut(s, "-")
	w := Window{timeOfDay(from), timeOfDay(to)}
	if w.from < 0 || w.to < 0 || w.from == w.to {
		return Window{}, fmt.Errorf(`%q is not a time of day in UTC such as "02:00-04:00"`, s)
	}
	return w, nil
}

// timeOfDay parses a time such as 02:30 as the duration since midnight. It returns -1 if s is invalid.
func timeOfDay(s string) time.Duration {
	if len(s) != len("02:30") || s[2] != ':' {
		return -1
	}
	h, errHours := strconv.ParseUint(s[:2], 10, 8)
	m, errMinutes := strconv.ParseUint(s[3:], 10, 8)
	inRange := m < 60 && h*60+m <= 24*60
	if errHours != nil || errMinutes != nil || !inRange {
		return -1
	}
	return time.Duration(h*60+m) * time.Minute
}

// Includes reports whether t lies in the window.
func (w Window) Includes(t time.Time) bool {
	t = t.UTC()
	at := t.Sub(time.Date(t.Year(), t.Month(), t.Day(), 0, 0, 0, 0, time.UTC))
	if w.from < w.to {
		return w.from <= at && at < w.to
	}
	return w.from <= at || at < w.to
}
