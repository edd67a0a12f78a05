package postgresql

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"stolon/internal/cluster"
)

// ErrLoginRejected means that the server is running and responsive, but the keeper can't log in:
// the role, its password, its LOGIN attribute, its pg_hba.conf entry or the database is missing, or
// the server requests a weaker authentication method than the configured one. It does not indicate
// that the server is unhealthy.
var ErrLoginRejected = errors.New("PostgreSQL runs, but the keeper can't log in")

// ErrCommitFailed means that a test commit has failed with an I/O error, or because of corrupted data.
var ErrCommitFailed = errors.New("a test commit has failed")

// ErrDamaged marks a file whose content PostgreSQL can't have written.
var ErrDamaged = errors.New("damaged")

// ErrCannotRewind means that the data directory doesn't meet the requirements of pg_rewind.
var ErrCannotRewind = errors.New("cannot be rewound")

// ErrRewindNotConnected means that pg_rewind could not log in to its source, and has changed nothing.
var ErrRewindNotConnected = errors.New("pg_rewind can't connect to its source")

// ErrStartFailed means that the postmaster has exited before it accepted connections.
var ErrStartFailed = errors.New("postgres exited unexpectedly")

// PostgreSQL exits with the same status for every failure, so the cause of a failed start is recognized by its message.
var (
	hostFailure = regexp.MustCompile(`(?i)could not (create any|fork|load|access file)|shared memory|semaphores|` +
		`\.s\.PGSQL|out of memory|cannot allocate memory|too many open files|` +
		`read-only file system|fork/exec|signal: killed`)
	diskFull = regexp.MustCompile(`(?i)no space left|disk quota|check free disk space`) // the last after a short write
	tlsFile  = regexp.MustCompile(`(?:key|certificate|revocation list) file "([^"]*)"`)
	// tlsFailure matches the errors of be_tls_init in be-secure-openssl.c.
	tlsFailure = regexp.MustCompile(`(server|root) certificate file|private key|certificate revocation list|` +
		`SSL (context|protocol version)|cipher (list|suites)|\b(EC)?DH(:| parameters)|ssl_groups|_protocol_version`)
	invalidFile = regexp.MustCompile(`configuration file "([^"]*/)?(postgresql|stolon)\.conf" contains errors`)
)

// IsTLSFailure reports whether the error of a start says that PostgreSQL can't set up TLS, or rejects its configuration
// file. The only rejected values that the keeper leaves in that file are those of TLS (protocol.md K36).
func IsTLSFailure(message string) bool {
	return tlsFailure.MatchString(message) || invalidFile.MatchString(message)
}

// IsHostFailure reports whether a start has failed for lack of something other than intact data: a port, memory, a
// library, a usable configuration of TLS or disk space. A lack of disk space doesn't count if mayRemoveData is set,
// because removing the data would free space. Neither does an unusable TLS file in dataDir, because a base backup
// replaces that file.
func IsHostFailure(err error, dataDir string, mayRemoveData bool) bool {
	if file := tlsFile.FindStringSubmatch(err.Error()); file != nil {
		name := strings.TrimPrefix(file[1], dataDir+"/")
		return strings.HasPrefix(name, "/") || strings.HasPrefix(name, "../")
	}
	lacksSpace := !mayRemoveData && diskFull.MatchString(err.Error())
	return hostFailure.MatchString(err.Error()) || IsTLSFailure(err.Error()) || lacksSpace
}

// HostFaultOf returns the fault of the host that one of the error messages names, or "".
func HostFaultOf(messages ...string) cluster.HostFault {
	switch {
	case slices.ContainsFunc(messages, IsTLSFailure):
		return cluster.HostLacksTLS
	case slices.ContainsFunc(messages, diskFull.MatchString):
		return cluster.HostLacksSpace
	case slices.ContainsFunc(messages, hostFailure.MatchString):
		return cluster.HostLacksResource
	}
	return ""
}

// SourceError is a base backup that has failed because of a file of its source.
type SourceError struct {
	Fault cluster.SourceFault
	Cause error
}

func (e *SourceError) Error() string { return e.Cause.Error() }

// Unwrap returns the cause.
func (e *SourceError) Unwrap() error { return e.Cause }

// SourceFaultOf describes the SourceError that err wraps. It returns the zero value if there is none.
func SourceFaultOf(err error) cluster.SourceFault {
	if failed, ok := errors.AsType[*SourceError](err); ok {
		return failed.Fault
	}
	return cluster.SourceFault{}
}

// LoginError is a login that a running server has ended with an error.
type LoginError struct {
	Failure cluster.Cause
	Cause   error
}

func (e *LoginError) Error() string {
	return ErrLoginRejected.Error() + ": " + e.Cause.Error()
}

// Unwrap returns the cause.
func (e *LoginError) Unwrap() error { return e.Cause }

// Is makes a rejection match ErrLoginRejected.
func (e *LoginError) Is(target error) bool {
	return target == ErrLoginRejected && e.Failure == cluster.LoginRejected
}

// LoginOf describes the LoginError that err wraps. It returns the zero value if there is none.
func LoginOf(err error) cluster.Login {
	failed, ok := errors.AsType[*LoginError](err)
	if !ok {
		return cluster.Login{}
	}
	return cluster.Login{Failure: failed.Failure, Error: strings.TrimPrefix(failed.Cause.Error(), "pq: ")}
}

// ErrCatalogLocked means that a standby can't be queried, because replay has locked a system catalog.
var ErrCatalogLocked = errors.New("the standby waits for the end of a transaction that has locked a system catalog")

// ErrStandbyHangs reports that a standby is too slow or too full for a sample, and neither receives nor replays WAL.
var ErrStandbyHangs = errors.New("the standby neither receives nor replays WAL")

// ErrNotListening reports that a host has responded, but no PostgreSQL listens at the address.
var ErrNotListening = errors.New("no PostgreSQL listens at the address")

// ErrOtherServer reports that the server at an address doesn't hold the expected DB.
var ErrOtherServer = errors.New("another server has the address")
