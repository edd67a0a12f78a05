package conf

import (
	"regexp"
	"strconv"
	"strings"
)

// UpstreamPassfileName is the password file for a user's primaryConninfo. It is relative to PGDATA, which is the
// working directory of the WAL receiver.
const UpstreamPassfileName = "stolon-upstream.pgpass"

// malformedConninfo replaces a connection string in which the password can't be found with certainty. libpq would
// reject the original too, but its error would quote a part of it.
const malformedConninfo = "primaryConninfo-is-malformed"

var (
	// conninfoPair matches the first setting of a connection string (conninfo_parse in fe-connect.c).
	conninfoPair = regexp.MustCompile(`(?s)^\s*([^\s=]+)\s*=\s*(?:'((?:\\.|[^'\\])*)'|((?:\\.|[^\s'])(?:\\.|\S)*|$))`)
	// conninfoEscape matches an escaped character in a value.
	conninfoEscape = regexp.MustCompile(`(?s)\\(.)`)
	// conninfoURI captures the scheme, the user, the password, the hosts with the database, and the query of a
	// connection URI (conninfo_uri_parse_options in fe-connect.c).
	conninfoURI = regexp.MustCompile(`(?s)^(postgres(?:ql)?://)(?:([^@/:]*)(?::([^@/]*))?@)?([^?]*)\??(.*)$`)
	// invalidPort matches the hosts of a URI if their first colon is not followed by a port.
	invalidPort = regexp.MustCompile(`^[^\[/:]*:\d*[^\d/,]`)
)

// SplitPassword returns the primary_conninfo for a user's connection string, and the content of UpstreamPassfileName.
// PostgreSQL logs the parameter whenever a reload changes it (ProcessConfigFileInternal in guc.c), so it must have no
// password. A connection string without a password is returned unchanged, and needs no file.
func SplitPassword(conninfo string) (withoutPassword, passfile string) {
	split := splitPairs
	if conninfoURI.MatchString(conninfo) {
		split = splitURI
	}

	withoutPassword, password, ok := split(conninfo)
	switch {
	case !ok, strings.ContainsAny(password, "\r\n"):
		return malformedConninfo, ""
	case password == "":
		return conninfo, ""
	default:
		return withoutPassword, PassfileLine("*", "*", "*", password)
	}
}

// splitPairs is SplitPassword for the format keyword=value. The empty password overrides PGPASSWORD.
func splitPairs(conninfo string) (withoutPassword, password string, ok bool) {
	var kept []string
	for rest := conninfo; strings.TrimSpace(rest) != ""; {
		match := conninfoPair.FindStringSubmatch(rest)
		if match == nil {
			return "", "", !strings.Contains(conninfo, "password") && !strings.Contains(conninfo, "://")
		}
		rest = rest[len(match[0]):]

		switch keyword, value := match[1], match[2]+match[3]; {
		case keyword == "password":
			password = conninfoEscape.ReplaceAllString(value, "$1")
		case strings.HasPrefix(value, "password="): // after an empty value, libpq takes the next setting for the value
			return "", "", false
		case value == "":
			kept = append(kept, keyword+"=''")
		default:
			kept = append(kept, strings.TrimLeft(match[0], " \t\r\n"))
		}
	}
	return strings.Join(append(kept, "password=''", "passfile="+UpstreamPassfileName), " "), password, true
}

// splitURI is SplitPassword for a connection URI.
func splitURI(conninfo string) (withoutPassword, password string, ok bool) {
	match := conninfoURI.FindStringSubmatch(conninfo)
	scheme, user, encoded, location, query := match[1], match[2], match[3], match[4], match[5]
	hosts, _, _ := strings.Cut(location, "/")
	if strings.Contains(hosts, "@") || invalidPort.MatchString(hosts) {
		return "", "", false // the password has an "@" or a "/" that is not percent-encoded
	}

	var kept []string
	for setting := range strings.SplitSeq(query, "&") {
		if value, isPassword := strings.CutPrefix(setting, "password="); isPassword {
			encoded = value
		} else if setting != "" {
			kept = append(kept, setting)
		}
	}
	if user != "" {
		user += "@"
	}
	kept = append(kept, "password=", "passfile="+UpstreamPassfileName)

	password, ok = percentDecode(encoded)
	return scheme + user + location + "?" + strings.Join(kept, "&"), password, ok
}

// percentDecode decodes a component of a URI, and reports whether that is valid.
func percentDecode(encoded string) (decoded string, ok bool) {
	decoded, err := strconv.Unquote(strings.ReplaceAll(strconv.Quote(encoded), "%", `\x`))
	return decoded, err == nil
}
