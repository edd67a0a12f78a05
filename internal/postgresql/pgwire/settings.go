package pgwire

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgservicefile"
	"github.com/lib/pq"

	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/conninfo"
)

// This file makes a Connector from a user's connection string. pq.NewConfig can't do that: it fails if one of several
// variables of libpq merely exists, ignores others, and sends the keywords that it doesn't know to the server.

// variables has libpq's keywords, each with its environment variable or "" (PQconninfoOptions in fe-connect.c).
var variables = map[string]string{
	"application_name":          "PGAPPNAME",
	"channel_binding":           "PGCHANNELBINDING",
	"client_encoding":           "PGCLIENTENCODING",
	"connect_timeout":           "PGCONNECT_TIMEOUT",
	"dbname":                    "PGDATABASE",
	"fallback_application_name": "",
	"gssdelegation":             "PGGSSDELEGATION",
	"gssencmode":                "PGGSSENCMODE",
	"gsslib":                    "PGGSSLIB",
	"host":                      "PGHOST",
	"hostaddr":                  "PGHOSTADDR",
	"keepalives":                "",
	"keepalives_count":          "",
	"keepalives_idle":           "",
	"keepalives_interval":       "",
	"krbsrvname":                "PGKRBSRVNAME",
	"load_balance_hosts":        "PGLOADBALANCEHOSTS",
	"max_protocol_version":      "PGMAXPROTOCOLVERSION",
	"min_protocol_version":      "PGMINPROTOCOLVERSION",
	"options":                   "PGOPTIONS",
	"passfile":                  "PGPASSFILE",
	"password":                  "PGPASSWORD",
	"port":                      "PGPORT",
	"replication":               "",
	"require_auth":              "PGREQUIREAUTH",
	"requirepeer":               "PGREQUIREPEER",
	"service":                   "PGSERVICE",
	"servicefile":               "PGSERVICEFILE",
	"ssl_max_protocol_version":  "PGSSLMAXPROTOCOLVERSION",
	"ssl_min_protocol_version":  "PGSSLMINPROTOCOLVERSION",
	"sslcert":                   "PGSSLCERT",
	"sslcertmode":               "PGSSLCERTMODE",
	"sslcompression":            "PGSSLCOMPRESSION",
	"sslcrl":                    "PGSSLCRL",
	"sslcrldir":                 "PGSSLCRLDIR",
	"sslkey":                    "PGSSLKEY",
	"sslkeylogfile":             "",
	"sslmode":                   "PGSSLMODE",
	"sslnegotiation":            "PGSSLNEGOTIATION",
	"sslpassword":               "",
	"sslrootcert":               "PGSSLROOTCERT",
	"sslsni":                    "PGSSLSNI",
	"target_session_attrs":      "PGTARGETSESSIONATTRS",
	"tcp_user_timeout":          "",
	"user":                      "PGUSER",
}

// supportedValues restricts the keywords whose other values are invalid, or demand a protection that a Connector lacks.
// The empty value is always supported. A keyword that is neither here nor read by NewConnector protects nothing, and is
// ignored.
var supportedValues = map[string][]string{
	"channel_binding":          {"disable", "prefer"},
	"gssencmode":               {"disable", "prefer"},
	"load_balance_hosts":       {"disable", "random"},
	"ssl_min_protocol_version": {"TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"},
	"sslcertmode":              {"allow"},
	"sslcrldir":                nil,
	"sslmode":                  {"disable", "allow", "prefer", "require", "verify-ca", "verify-full"},
	"sslpassword":              nil,
	"target_session_attrs":     {"any", "read-write", "read-only", "primary", "standby", "prefer-standby"},
}

// Resolve parses a connection string, and completes it as libpq does: from the user's service file, and then from the
// environment. Its errors are like those of conninfo.Parse.
func Resolve(text string) (conninfo.Settings, error) {
	given, err := conninfo.Parse(text)
	if err != nil {
		return nil, err
	}

	s := conninfo.Settings{}
	if strings.HasPrefix(os.Getenv("PGREQUIRESSL"), "1") {
		s["sslmode"] = "require"
	}
	for keyword, variable := range variables {
		if value := os.Getenv(variable); value != "" {
			s[keyword] = value
		}
	}
	maps.Copy(s, given)
	if s["service"] == "" {
		return s, nil
	}

	home, _ := os.UserHomeDir() // without one, the error below names the file
	path := cmp.Or(s["servicefile"], filepath.Join(home, ".pg_service.conf"))
	file, err := pgservicefile.ReadServicefile(path)
	if err != nil {
		return nil, fmt.Errorf("read the service file: %w", err)
	}
	service, err := file.GetService(s["service"])
	if err != nil {
		return nil, fmt.Errorf("%s has no service %q", path, s["service"])
	}
	maps.Copy(s, service.Settings)
	maps.Copy(s, given)
	return s, nil
}

// NewConnector returns a Connector, without Dial, that is as secure as the settings demand, or else an error like those
// of conninfo.Parse. The user's authentication method isn't known here, so without require_auth the Connector accepts
// every method that doesn't send the password in cleartext.
func NewConnector(s conninfo.Settings) (Connector, error) {
	if err := checkSupport(s); err != nil {
		return Connector{}, err
	}
	policy, err := ParseAuthPolicy(cmp.Or(s["require_auth"], conf.AnyButCleartext))
	if err != nil {
		return Connector{}, fmt.Errorf("%s: %w", describe("require_auth"), err)
	}
	timeout, err := strconv.Atoi(cmp.Or(s["connect_timeout"], "0"))
	if err != nil {
		return Connector{}, fmt.Errorf("%s is not a number of seconds", describe("connect_timeout"))
	}
	hosts, err := parseHosts(s)
	if err != nil {
		return Connector{}, err
	}

	config := pq.Config{
		Host:                  hosts[0].Host,
		Hostaddr:              hosts[0].Hostaddr,
		Port:                  hosts[0].Port,
		Multi:                 hosts[1:],
		LoadBalanceHosts:      pq.LoadBalanceHosts(s["load_balance_hosts"]),
		TargetSessionAttrs:    pq.TargetSessionAttrs(s["target_session_attrs"]),
		ConnectTimeout:        time.Duration(max(timeout, 0)) * time.Second,
		Database:              s["dbname"],
		User:                  s["user"],
		Password:              s["password"],
		Passfile:              s["passfile"],
		Options:               s["options"],
		ApplicationName:       cmp.Or(s["application_name"], s["fallback_application_name"]),
		ClientEncoding:        "UTF8", // lib/pq can read no other
		SSLMode:               pq.SSLMode(s["sslmode"]),
		SSLCert:               s["sslcert"],
		SSLKey:                s["sslkey"],
		SSLRootCert:           s["sslrootcert"],
		SSLMinProtocolVersion: pq.SSLProtocolVersion(s["ssl_min_protocol_version"]),
	}
	if config.TargetSessionAttrs == pq.TargetSessionAttrsPreferStandby {
		config.TargetSessionAttrs = pq.TargetSessionAttrsAny // lib/pq would try forever if no host answers
	}
	if config.SSLRootCert == "system" {
		if config.SSLMode = cmp.Or(config.SSLMode, pq.SSLModeVerifyFull); config.SSLMode != pq.SSLModeVerifyFull {
			return Connector{}, errors.New("sslrootcert=system needs sslmode=verify-full")
		}
	}
	if config.User == "" {
		current, err := user.Current()
		if err != nil {
			return Connector{}, fmt.Errorf("%s is not set: %w", describe("user"), err)
		}
		config.User = current.Username
	}
	return Connector{Config: config, Policy: policy, RevocationFile: s["sslcrl"]}, nil
}

// checkSupport returns an error for a setting that must not be ignored. An unknown keyword may be a misspelled sslmode.
func checkSupport(s conninfo.Settings) error {
	for _, keyword := range slices.Sorted(maps.Keys(s)) {
		_, isKnown := variables[keyword]
		supported, isRestricted := supportedValues[keyword]
		switch {
		case !isKnown && len(s.Secrets()) > 0:
			return errors.New("it has an unknown keyword, or a password with a space but without single quotes")
		case !isKnown:
			return fmt.Errorf("the keyword %q is unknown", keyword)
		case !isRestricted || s[keyword] == "" || slices.Contains(supported, s[keyword]):
		case len(supported) == 0:
			return fmt.Errorf("stolon's own connections don't support %s", describe(keyword))
		default:
			return fmt.Errorf("stolon's own connections support %s only as %s", describe(keyword), strings.Join(supported, ", "))
		}
	}

	if s["requirepeer"] != "" && strings.ContainsAny(s["host"], "/@") { // it applies only to Unix sockets
		return fmt.Errorf("stolon's own connections don't support %s", describe("requirepeer"))
	}
	return nil
}

// parseHosts returns at least one host ("Specifying Multiple Hosts" in PostgreSQL's manual).
func parseHosts(s conninfo.Settings) ([]pq.ConfigMultihost, error) {
	count := strings.Count(cmp.Or(s["hostaddr"], s["host"]), ",") + 1
	list := func(keyword string) []string {
		values := strings.Split(s[keyword], ",")
		if len(values) == 1 && (values[0] == "" || keyword == "port") {
			return slices.Repeat(values, count)
		}
		return values
	}
	names, addresses, ports := list("host"), list("hostaddr"), list("port")
	if len(names) != count || len(ports) != count {
		return nil, fmt.Errorf("the lists in %s, %s and %s differ in length",
			describe("host"), describe("hostaddr"), describe("port"))
	}

	hosts := make([]pq.ConfigMultihost, count)
	for i := range hosts {
		port, err := strconv.ParseUint(cmp.Or(strings.TrimSpace(ports[i]), "5432"), 10, 16)
		if err != nil {
			return nil, fmt.Errorf("%s is not a number from 0 to 65535", describe("port"))
		}
		address, err := netip.ParseAddr(addresses[i])
		if err != nil && addresses[i] != "" {
			return nil, fmt.Errorf("%s is not an IP address", describe("hostaddr"))
		}
		name := cmp.Or(names[i], addresses[i], "localhost")
		hosts[i] = pq.ConfigMultihost{Host: name, Hostaddr: address, Port: uint16(port)}
	}
	return hosts, nil
}

// describe names a keyword together with its variable, because the user may not know that the latter is set.
func describe(keyword string) string {
	if variables[keyword] == "" {
		return keyword
	}
	return keyword + " (" + variables[keyword] + ")"
}
