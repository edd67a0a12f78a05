package postgresql

import (
	"errors"
	"strings"
)

// ErrLoginRejected means that the server is running and responsive, but the keeper can't log in:
// the role, its password, its LOGIN attribute, its pg_hba.conf entry or the database is missing, or
// the server requests a weaker authentication method than the configured one. It does not indicate
// that the server is unhealthy.
var ErrLoginRejected = errors.New("PostgreSQL runs, but the keeper can't log in")

// ErrCannotRewind means that the data directory doesn't meet the requirements of pg_rewind.
var ErrCannotRewind = errors.New("cannot be rewound")

// LoginError is an ErrLoginRejected with its cause.
type LoginError struct{ Cause error }

func (e *LoginError) Error() string { return ErrLoginRejected.Error() + ": " + e.Cause.Error() }

// Unwrap returns ErrLoginRejected and the cause.
func (e *LoginError) Unwrap() []error { return []error{ErrLoginRejected, e.Cause} }

// LoginRejection returns the server's message if err wraps a LoginError, and "" otherwise.
func LoginRejection(err error) string {
	var rejected *LoginError
	if !errors.As(err, &rejected) {
		return ""
	}
	return strings.TrimPrefix(rejected.Cause.Error(), "pq: ")
}
