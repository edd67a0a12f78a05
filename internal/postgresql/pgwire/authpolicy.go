package pgwire

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// ErrAuthMethod reports that the server did not authenticate the client by an accepted method.
var ErrAuthMethod = errors.New("authentication method requirement failed")

// The methods that lib/pq supports, by their names in require_auth.
const (
	none      = "none"
	cleartext = "password"
	md5       = "md5"
	scram     = "scram-sha-256"
)

// AuthPolicy is a set of accepted authentication methods. The zero value accepts none.
type AuthPolicy struct {
	methods []string
	negated bool // all but methods are accepted
}

// ParseAuthPolicy parses a value of libpq's require_auth: a comma-separated list of methods, of which
// either all or none have the prefix "!" ("Parameter Key Words" in PostgreSQL's manual).
func ParseAuthPolicy(requireAuth string) (AuthPolicy, error) {
	p := AuthPolicy{negated: strings.HasPrefix(requireAuth, "!")}
	for element := range strings.SplitSeq(requireAuth, ",") {
		method, negated := strings.CutPrefix(element, "!")
		known := slices.Contains([]string{none, cleartext, md5, scram, "gss", "sspi", "oauth"}, method)
		if !known || negated != p.negated {
			return AuthPolicy{}, fmt.Errorf("invalid require_auth %q; use a list such as md5,scram-sha-256", requireAuth)
		}
		p.methods = append(p.methods, method)
	}
	return p, nil
}

// check returns an error unless the method is accepted.
func (p AuthPolicy) check(method string) error {
	if slices.Contains(p.methods, method) != p.negated {
		return nil
	}
	return fmt.Errorf("%w: the server chose %q", ErrAuthMethod, method)
}
