// Package conninfo reads and writes libpq's connection strings ("Connection Strings" in PostgreSQL's manual). Start
// with Parse. It knows nothing of the environment, which pgwire.Resolve adds.
package conninfo

import (
	"cmp"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Settings has the values of a connection string by their keywords. An empty value differs from a missing one, because
// it overrides the keyword's environment variable.
type Settings map[string]string

// secrets are the keywords whose values no log may show (PQconninfoOptions in fe-connect.c).
var secrets = []string{"password", "sslpassword", "oauth_client_secret", "scram_client_key", "scram_server_key"}

// The errors of Parse quote nothing, because any part of a malformed string may belong to a password.
var (
	errMalformedPairs = errors.New("it is malformed; " +
		"write it as host=… port=… user=…, with single quotes around values that are empty or contain spaces")
	errMalformedURI = errors.New("it is a malformed URI; " +
		"write it as postgresql://user@host:port/database?keyword=value, with special characters percent-encoded")
)

var (
	// pair matches the first setting of a connection string (conninfo_parse in fe-connect.c).
	pair = regexp.MustCompile(`(?s)^\s*(\w+)\s*=(\s*)(?:'((?:\\.|[^'\\])*)'|((?:\\.|[^\s'])(?:\\.|\S)*|$))`)
	// escape matches an escaped character in a value.
	escape = regexp.MustCompile(`(?s)\\(.)`)
	// uri captures the user, the password, the hosts, the database and the query of a connection URI
	// (conninfo_uri_parse_options in fe-connect.c).
	uri = regexp.MustCompile(`(?s)^postgres(?:ql)?://(?:([^@/:]*)(?::([^@/]*))?@)?([^/?]*)/?([^?]*)\??(.*)$`)
	// address captures the IPv6 address or else the name, and the port, of one of a URI's hosts. It doesn't match the
	// rest of a password with an "@" or a "/" that is not percent-encoded.
	address = regexp.MustCompile(`^(?:\[([^\]]+)\]|([^:@\[]*))(?::(\d*))?$`)
)

// Parse reads a connection string in either form: keyword=value, or a URI. It accepts any keyword. Its error has no
// part of text, and continues a sentence such as "primaryConninfo can't be used: ".
func Parse(text string) (Settings, error) {
	if match := uri.FindStringSubmatch(text); match != nil {
		return parseURI(match[1], match[2], match[3], match[4], match[5])
	}

	s := Settings{}
	for strings.TrimSpace(text) != "" {
		match := pair.FindStringSubmatch(text)
		if match == nil {
			return nil, errMalformedPairs
		}
		keyword, space, quoted, unquoted := match[1], match[2], match[3], match[4]
		// After an empty value without quotes, libpq takes the next setting for the value.
		if next, _, isPair := strings.Cut(unquoted, "="); space != "" && isPair && slices.Contains(secrets, next) {
			return nil, errMalformedPairs
		}
		s.set(keyword, escape.ReplaceAllString(quoted+unquoted, "$1"))
		text = text[len(match[0]):]
	}
	return s, nil
}

// parseURI is Parse for the components of a URI.
func parseURI(user, password, addresses, database, query string) (Settings, error) {
	var hosts, ports []string
	for element := range strings.SplitSeq(addresses, ",") {
		match := address.FindStringSubmatch(element)
		if match == nil {
			return nil, errMalformedURI
		}
		hosts = append(hosts, match[1]+match[2])
		ports = append(ports, match[3])
	}

	var pairs [][2]string
	for keyword, value := range map[string]string{
		"user": user, "password": password, "dbname": database,
		"host": strings.Join(hosts, ","), "port": strings.Join(ports, ","),
	} {
		if value != "" {
			pairs = append(pairs, [2]string{keyword, value})
		}
	}
	for parameter := range strings.FieldsFuncSeq(query, func(r rune) bool { return r == '&' }) {
		if parameter == "ssl=true" { // as in JDBC
			parameter = "sslmode=require"
		}
		keyword, value, ok := strings.Cut(parameter, "=")
		if !ok {
			return nil, errMalformedURI
		}
		pairs = append(pairs, [2]string{keyword, value})
	}

	s := Settings{}
	for _, encoded := range pairs {
		keyword, keywordErr := percentDecode(encoded[0])
		value, valueErr := percentDecode(encoded[1])
		if keywordErr != nil || valueErr != nil {
			return nil, errMalformedURI
		}
		s.set(keyword, value)
	}
	return s, nil
}

func percentDecode(encoded string) (string, error) {
	return strconv.Unquote(strings.ReplaceAll(strconv.Quote(encoded), "%", `\x`))
}

// set stores a value, and translates the obsolete requiressl (conninfo_storeval in fe-connect.c).
func (s Settings) set(keyword, value string) {
	switch {
	case keyword != "requiressl":
		s[keyword] = value
	case strings.HasPrefix(value, "1"):
		s["sslmode"] = "require"
	default:
		s["sslmode"] = "prefer"
	}
}

// String returns the settings as keyword=value, sorted by keyword.
func (s Settings) String() string {
	var pairs []string
	for _, keyword := range slices.Sorted(maps.Keys(s)) {
		pairs = append(pairs, keyword+"="+cmp.Or(escaper.Replace(s[keyword]), "''"))
	}
	return strings.Join(pairs, " ")
}

// escaper escapes the characters that end or quote a value.
var escaper = strings.NewReplacer(
	`\`, `\\`, `'`, `\'`, " ", `\ `, "\n", "\\\n", "\r", "\\\r", "\t", "\\\t", "\f", "\\\f", "\v", "\\\v",
)

// Secrets returns the keywords that have a secret as their value.
func (s Settings) Secrets() []string {
	return slices.DeleteFunc(slices.Clone(secrets), func(keyword string) bool { return s[keyword] == "" })
}

// MayHaveSecret reports whether a text that Parse rejects may contain a secret.
func MayHaveSecret(text string) bool {
	has := func(part string) bool { return strings.Contains(text, part) }
	return has("://") || slices.ContainsFunc(secrets, has)
}
