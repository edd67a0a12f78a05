package postgresql

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/lib/pq"

	"stolon/internal/postgresql/pgauth"
)

// databases that a session may use: the usual one, and the one that every
// cluster has when that was dropped or renamed, or takes no connections.
var databases = []string{"postgres", "template1"}

// ErrLoginRejected reports that the server runs and answers, but refuses the keeper's login:
// the role, its password, its right to log in, a line of pg_hba.conf or
// the database is gone, or it asks for a weaker authentication method than the configured one.
// It says nothing against the server's health.
var ErrLoginRejected = errors.New("PostgreSQL runs, but the keeper can't log in")

// hosts returns where the instance here is reached: its sockets, and its address in
// case the socket's file was removed, which the server doesn't notice.
func (i *Instance) hosts() []string {
	out := i.socketDirs()
	address, _, _ := strings.Cut(i.o.ListenAddress, ",")
	switch address = strings.TrimSpace(address); address {
	case "":
		return out
	case "*", "0.0.0.0":
		address = "127.0.0.1"
	case "::":
		address = "::1"
	}
	return append(out, address)
}

// connectAny connects by the first of the addresses that leads to the server.
func (s *session) connectAny(ctx context.Context) error {
	hosts := []string{s.server.Host}
	if s.hosts != nil {
		hosts = s.hosts()
	}
	var first error
	for _, host := range hosts {
		for _, database := range s.databases {
			server := s.server
			server.Host, server.Database = host, database
			err := s.login(ctx, server)
			if err == nil {
				return nil
			}
			if first == nil || errors.Is(err, ErrLoginRejected) && !errors.Is(first, ErrLoginRejected) {
				first = err // an answer says more than a missing socket
			}
			if ctx.Err() != nil || !isDatabaseMissing(err) {
				break
			}
		}
		if ctx.Err() != nil || !isUnreachable(first) && !errors.Is(first, ErrLoginRejected) {
			break
		}
	}
	return first
}

func sameFile(a, b string) bool {
	x, errX := os.Stat(a)
	y, errY := os.Stat(b)
	return errX == nil && errY == nil && os.SameFile(x, y)
}

// login connects with the first password that the server accepts.
func (s *session) login(ctx context.Context, server pq.Config) error {
	// MD5 takes a password as it is and SCRAM takes it normalized, which lib/pq doesn't do.
	var passwords []string
	for _, password := range s.passwords() {
		passwords = append(passwords, password, saslPrep(password))
	}

	var err error
	for _, password := range slices.Compact(passwords) {
		server.Password = password
		if err = s.connect(ctx, server); !isPasswordRefused(err) {
			break
		}
	}
	if errors.Is(err, pgauth.ErrMethod) {
		return fmt.Errorf("%w: %w; all keepers need the same --pg-su-auth-method and --pg-repl-auth-method, "+
			"and no other program may listen on PostgreSQL's port", ErrLoginRejected, err)
	}
	if isPasswordRefused(err) || isDatabaseMissing(err) {
		return fmt.Errorf("%w: %w", ErrLoginRejected, err)
	}
	return err
}

// isPasswordRefused reports whether the server has refused this password.
func isPasswordRefused(err error) bool {
	var answer *pq.Error
	return errors.As(err, &answer) && answer.Code.Class() == "28"
}

// isDatabaseMissing reports whether the server has no such database for this user: it
// doesn't exist, takes no connections, or the user may not connect to it.
func isDatabaseMissing(err error) bool {
	var answer *pq.Error
	if !errors.As(err, &answer) {
		return false
	}
	return answer.Code == "3D000" || answer.Code == "55000" || answer.Code == "42501"
}

// isUnreachable reports whether no server listened there.
func isUnreachable(err error) bool {
	var failed *net.OpError
	return errors.As(err, &failed) && failed.Op == "dial" || errors.Is(err, os.ErrNotExist)
}
