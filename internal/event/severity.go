package event

import "slices"

// Severity says how serious an event is. It determines the log level, and the order of problems.
type Severity int

// The severities, in ascending order. A Problem has Note, Warning or Critical.
const (
	Debug Severity = iota
	Info
	// Note marks a condition that is worth knowing, but may be intended. It is logged at info level.
	Note
	// Warning means that the next failure would do more harm than necessary.
	Warning
	// Error is logged at error level. As a problem, it counts as a warning.
	Error
	// Critical means that clients are affected now, or will be at the next failure. It is logged at
	// error level.
	Critical
)

var severityNames = []string{"debug", "info", "note", "warning", "error", "critical"}

// String returns the name of the severity in lower case.
func (s Severity) String() string { return severityNames[s] }

// MarshalText implements encoding.TextMarshaler.
func (s Severity) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler. It reads an unknown name, which a later version
// may have published, as Warning.
func (s *Severity) UnmarshalText(text []byte) error {
	*s = Warning
	if i := slices.Index(severityNames, string(text)); i >= 0 {
		*s = Severity(i)
	}
	return nil
}

// forProblem maps s to one of the three severities that problems have.
func (s Severity) forProblem() Severity {
	if s == Note || s == Critical {
		return s
	}
	return Warning
}
