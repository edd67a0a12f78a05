package conf

import (
	"maps"
	"slices"

	"stolon/internal/postgresql"
)

// AnyButCleartext is the require_auth value that refuses only to send the password in cleartext.
const AnyButCleartext = "!password"

// RequireAuth returns libpq's require_auth for a role with the given method in pg_hba.conf: that
// method and the stronger ones (doc/operations/ssl.md). An unknown method, such as "", gives AnyButCleartext.
func RequireAuth(method string) string {
	switch method {
	case "scram-sha-256":
		return "scram-sha-256"
	case "md5":
		return "md5,scram-sha-256" // an md5 line negotiates SCRAM if the password is stored so
	case "cert":
		return "none,scram-sha-256" // the certificate is checked without an authentication request
	case "trust":
		return "none,md5,scram-sha-256"
	}
	return AnyButCleartext
}

// ChannelBinding returns libpq's channel_binding for a role with the given method: "require" where every connection
// uses SCRAM over TLS, else "". Channel binding keeps an impostor from relaying the exchange to a real server, and
// makes a libpq without require_auth refuse all other methods.
func ChannelBinding(method string, tls postgresql.TLS) string {
	if method == "scram-sha-256" && tls.Required() {
		return "require"
	}
	return ""
}

// Libpq describes the client library that the WAL receiver uses.
type Libpq struct {
	// HasRequireAuth reports that the library knows require_auth, as libpq 16 and later do with any server.
	HasRequireAuth bool
	// Variables are the names of the PG* variables in the postmaster's environment.
	Variables []string
}

// overrides returns the connection settings that neutralize l.Variables. Users set those variables for their own
// connections. In a connection within the cluster, PGPASSWORD, for example, would override the password file.
func (l Libpq) overrides() map[string]string {
	byVariable := map[string]map[string]string{
		"PGCHANNELBINDING":     {"channel_binding": "prefer"},
		"PGGSSENCMODE":         {"gssencmode": "prefer"},
		"PGHOSTADDR":           {"hostaddr": ""},
		"PGOPTIONS":            {"options": ""},
		"PGPASSFILE":           {"passfile": postgresql.NoFile},
		"PGPASSWORD":           {"password": ""},
		"PGTARGETSESSIONATTRS": {"target_session_attrs": "any"},
	}
	usesService := slices.Contains(l.Variables, "PGSERVICE") // which may set any of them

	out := map[string]string{}
	for variable, settings := range byVariable {
		if usesService || slices.Contains(l.Variables, variable) {
			maps.Copy(out, settings)
		}
	}
	return out
}
