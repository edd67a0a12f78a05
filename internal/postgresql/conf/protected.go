package conf

import (
	"maps"
	"slices"
	"strings"

	"stolon/internal/cluster"
)

// This file has the parameters whose fallback could weaken security or durability (protocol.md K36).

// isCertificate reports whether the parameter selects the server's certificate and key.
func isCertificate(name string) bool {
	return slices.Contains([]string{
		"ssl_cert_file", "ssl_key_file", "ssl_passphrase_command", "ssl_passphrase_command_supports_reload",
	}, strings.ToLower(name))
}

// NamesCertificate reports whether the parameters name the server's certificate or its key. Otherwise the certificate
// is in PostgreSQL's default place, and may be the keeper's self-signed one.
func NamesCertificate(parameters map[string]string) bool {
	for name := range parameters {
		if strings.EqualFold(name, "ssl_cert_file") || strings.EqualFold(name, "ssl_key_file") {
			return true
		}
	}
	return false
}

// TLSSetting is the event.Problem.Setting that stands for all TLSParameters, which work only together.
const TLSSetting = "pgParameters.ssl*"

// TLSParameters returns the parameters that configure TLS, with their names in lower case.
func TLSParameters(parameters map[string]string) map[string]string {
	out := map[string]string{}
	for _, name := range cluster.SortedKeys(parameters) {
		if isTLSPolicy(name) || isCertificate(name) {
			out[strings.ToLower(name)] = parameters[name]
		}
	}
	return out
}

// SameTLS reports whether a and b have the same TLSParameters.
func SameTLS(a, b map[string]string) bool { return maps.Equal(TLSParameters(a), TLSParameters(b)) }

// isTLSPolicy reports whether the parameter decides which connections are encrypted, how, or whose certificates are
// accepted. The keeper can't tell which of two lists of ciphers, authorities or revoked certificates is the weaker one,
// so this includes every parameter of TLS but those of the certificate, even one that is misspelled or new.
func isTLSPolicy(name string) bool {
	return strings.HasPrefix(strings.ToLower(name), "ssl") && !isCertificate(name)
}

// safestValues has the values that may replace a rejected one, for the parameters that have a known safest value. The
// first is used unless the last accepted value is among them.
var safestValues = map[string][]string{
	"fsync":               {"on"},
	"full_page_writes":    {"on"},
	"synchronous_commit":  {"on", "remote_apply"},
	"data_sync_retry":     {"off"},
	"password_encryption": {"scram-sha-256"},
}

// HasSafestValue reports whether a rejected value of the parameter is replaced by the safest one.
func HasSafestValue(name string) bool { return safestValues[strings.ToLower(name)] != nil }

// neverReverted has further parameters that may be a protection, and that wait for a restart.
var neverReverted = []string{"archive_mode", "unix_socket_group", "unix_socket_permissions", preloadedLibraries}

// mayRevert reports whether the parameter may get its previous value after a failed start. An excluded parameter need
// not be at fault: an error such as "could not fsync file" may name it, or it may have waited for the same restart as
// the parameter at fault.
func mayRevert(name string) bool {
	name = strings.ToLower(name)
	return !Managed(name) && !isTLSPolicy(name) && !HasSafestValue(name) && !slices.Contains(neverReverted, name)
}

// HasNoFallback reports whether PostgreSQL gets the value of the parameter in desired even if it rejects that value. A
// running instance then keeps the value that it has, and a start fails.
func HasNoFallback(name string, desired map[string]string) bool {
	return isTLSPolicy(name) && (strings.EqualFold(name, "ssl") || UsesTLS(desired))
}

// Replacement returns the value that PostgreSQL gets instead of a rejected one, or false if the parameter is omitted.
func (g LastGood) Replacement(name string) (value string, isSet bool) {
	value, isSet = g.Parameters[name]
	safest := safestValues[strings.ToLower(name)]
	if safest != nil && !slices.Contains(safest, strings.ToLower(value)) {
		return safest[0], true
	}
	return value, isSet
}
