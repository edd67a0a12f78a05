package conf

import (
	"maps"
	"strings"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conninfo"
)

// Conninfo returns a libpq connection string, sorted by key and without empty values. The text must
// be stable, because any change of primary_conninfo restarts the WAL receiver (StartupRereadConfig in startup.c).
func Conninfo(values map[string]string) string {
	values = maps.Clone(values)
	maps.DeleteFunc(values, func(_, value string) bool { return value == "" })
	return conninfo.Settings(values).String()
}

// Upstream is a server that a standby follows, and the user that it connects as.
type Upstream struct {
	Host, Port string
	postgresql.Login
	// Passfile is the path of a libpq password file. PostgreSQL logs the conninfo
	// whenever it changes, so a password is better kept out of it.
	Passfile        string
	ApplicationName string
	// Database is where a standby synchronizes logical slots from, if any.
	Database string
	Libpq    Libpq
}

// Conninfo returns the standby's primary_conninfo.
func (p Upstream) Conninfo() string {
	values := p.TLS.Settings()
	maps.Copy(values, map[string]string{
		"application_name": p.ApplicationName,
		"channel_binding":  ChannelBinding(p.Method, p.TLS),
		"dbname":           p.Database,
		"host":             p.Host,
		"passfile":         p.Passfile,
		"password":         p.Password,
		"port":             p.Port,
		"user":             p.User,
	})
	if p.Libpq.HasRequireAuth {
		values["require_auth"] = RequireAuth(p.Method)
	}

	settings := p.Libpq.overrides()
	for key, value := range values {
		if value != "" {
			settings[key] = value
		}
	}
	return conninfo.Settings(settings).String()
}

// PassfileLine returns a line of a libpq password file that matches any database ("The Password File" in PostgreSQL's
// manual). The password must not contain a line break.
func PassfileLine(host, port, user, password string) string {
	e := passfileEscaper
	return e.Replace(host) + ":" + e.Replace(port) + ":*:" + e.Replace(user) + ":" + e.Replace(password) + "\n"
}

var passfileEscaper = strings.NewReplacer(`\`, `\\`, ":", `\:`)
