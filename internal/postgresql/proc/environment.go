package proc

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/user"
	"slices"
	"strings"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// ServerEnvironment returns the environment of the postmaster and of users' commands: the keeper's,
// without its secrets. Archive commands and primaryConninfo may rely on any PG* variable.
func ServerEnvironment() []string {
	env := slices.DeleteFunc(os.Environ(), func(v string) bool { return isSecret(variableName(v)) })
	if os.Getenv("PGSSLCERT") == "" && defaultCertificateIsDenied() {
		env = append(env, "PGSSLCERT="+postgresql.NoFile)
	}
	return env
}

// defaultCertificateIsDenied reports whether libpq may not read its default client certificate, as in a keeper that has
// inherited root's HOME. libpq tolerates only a missing file (initialize_SSL in fe-secure-openssl.c), so with the
// default sslmode it would silently connect without TLS. Before version 15 it takes the home directory from the user
// database instead of HOME.
func defaultCertificateIsDenied() bool {
	homes := []string{os.Getenv("HOME")}
	if current, err := user.Current(); err == nil {
		homes = append(homes, current.HomeDir)
	}

	isDenied := false
	for _, home := range homes {
		err := unix.Access(home+"/.postgresql/postgresql.crt", unix.R_OK)
		if err == nil {
			return false
		}
		isDenied = isDenied || errors.Is(err, fs.ErrPermission)
	}
	return isDenied
}

// utilityEnvironment returns the environment of the programs that the keeper runs for itself, such
// as initdb and pg_basebackup.
func utilityEnvironment() []string {
	return slices.DeleteFunc(ServerEnvironment(), func(v string) bool { return redirectsUtilities(variableName(v)) })
}

func variableName(assignment string) string {
	name, _, _ := strings.Cut(assignment, "=")
	return name
}

// variableNames returns the sorted names of the variables in an environment that match.
func variableNames(env []string, match func(name string) bool) []string {
	var names []string
	for _, v := range env {
		if name := variableName(v); match(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// redirectsUtilities reports whether a variable could override the server, directory or password
// that the keeper passes to PostgreSQL's programs.
func redirectsUtilities(name string) bool {
	for _, harmless := range []string{"PGSSL", "PGBACKREST_", "PG_OOM_ADJUST_"} {
		if strings.HasPrefix(name, harmless) {
			return false
		}
	}
	return strings.HasPrefix(name, "PG")
}

// isSecret reports whether a variable may hold one of stolon's passwords or tokens. Commands that
// PostgreSQL runs for its users, such as archive_command, must not inherit it.
func isSecret(name string) bool {
	switch name {
	case "CONSUL_HTTP_TOKEN", "CONSUL_HTTP_AUTH", "ETCDCTL_USER", "ETCDCTL_PASSWORD":
		return true
	}
	ours := strings.HasPrefix(name, "STKEEPER_") || strings.HasPrefix(name, "STOLON_")
	return ours && (strings.HasSuffix(name, "_PASSWORD") || strings.HasSuffix(name, "_TOKEN"))
}

// LogEnvironment logs the names, never the values, of the variables that child processes don't
// inherit.
func LogEnvironment(log *zap.Logger) {
	if names := variableNames(os.Environ(), isSecret); len(names) > 0 {
		log.Info("environment variables removed for all child processes", zap.Strings("variables", names))
	}
	if names := variableNames(os.Environ(), redirectsUtilities); len(names) > 0 {
		log.Info("environment variables removed for PostgreSQL's utilities; the server and users' commands inherit them",
			zap.Strings("variables", names))
	}
}

// Libpq inspects the client library that PostgreSQL's programs load. The library may be newer than the programs, and no
// program prints the library's version. So pg_isready is given a connection string with require_auth to parse. If
// pg_isready can't be run, require_auth counts as unsupported: an unknown keyword would stop replication.
//
// running is the postmaster that the keeper is about to adopt, or nil. It may have other variables than the keeper.
func (r *Runner) Libpq(ctx context.Context, running *Process) (conf.Libpq, error) {
	const (
		requireAuthMajor = 16
		noResponse       = 2 // pg_isready's exit status; for an invalid connection string it is 3
	)
	major, _, err := r.Version(ctx)
	if err != nil {
		return conf.Libpq{}, err
	}
	env := os.Environ()
	if running != nil {
		env = append(env, environmentOf(running.PID)...)
	}
	libpq := conf.Libpq{HasRequireAuth: major >= requireAuthMajor, Variables: variableNames(env, redirectsUtilities)}
	if libpq.HasRequireAuth {
		return libpq, nil
	}

	err = r.Run(ctx, Command{
		Name: "pg_isready",
		Args: []string{"-d", "host=/dev/null/none user=none sslmode=disable require_auth=none"},
	})
	libpq.HasRequireAuth = HasExitCode(err, noResponse)
	return libpq, ctx.Err()
}
