package provision

import (
	"context"
	"fmt"
	"maps"
	"strings"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/proc"
)

// commandFor returns a command, without arguments, that has the credentials for the source.
func commandFor(source postgresql.Source, name string) (proc.Command, error) {
	if strings.ContainsAny(source.Password, "\r\n") {
		return proc.Command{}, fmt.Errorf("the password of %s contains a line break", source.User)
	}
	// There is always a password file, because libpq would otherwise use the operator's.
	passfile := "# no password\n"
	if source.Password != "" {
		passfile = conf.PassfileLine(source.Host, source.Port, source.User, source.Password)
	}
	// require_auth is set in the environment: a libpq before 16 ignores the variable, but would
	// reject the keyword.
	env := []string{"PGPASSFILE=" + proc.SecretPath, "PGREQUIREAUTH=" + conf.RequireAuth(source.Method)}
	return proc.Command{Name: name, Major: source.Major, Secret: passfile, Env: env}, nil
}

// conninfo returns the connection string for the source, without the password. A connection to a
// host that has vanished fails within half a minute.
func conninfo(source postgresql.Source, database string) string {
	options := "-c synchronous_commit=local"
	if source.Major >= 14 {
		// pg_rewind's session is idle while it recovers and reads the target, and it doesn't turn this timeout off
		// (init_libpq_conn in libpq_source.c).
		options += " -c idle_session_timeout=0"
	}

	values := source.TLS.Settings()
	maps.Copy(values, map[string]string{
		"application_name":    source.ApplicationName,
		"channel_binding":     conf.ChannelBinding(source.Method, source.TLS),
		"connect_timeout":     "10",
		"dbname":              database,
		"host":                source.Host,
		"keepalives_count":    "3",
		"keepalives_idle":     "10",
		"keepalives_interval": "5",
		"options":             options,
		"port":                source.Port,
		"user":                source.User,
	})
	return conf.Conninfo(values)
}

// checkAuthMethod verifies that the source uses the configured authentication method. Call it just
// before a program connects there: a libpq before 16 would accept any method, even cleartext.
func checkAuthMethod(
	ctx context.Context, source postgresql.Source, login func(context.Context, postgresql.Source) error,
) error {
	if source.Password == "" {
		return nil // there is nothing to disclose
	}
	return login(ctx, source)
}
