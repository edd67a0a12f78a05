package postgresql

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"stolon/internal/postgresql/conf"
)

// refusedRounds bounds how often PostgreSQL is asked: it tells names that it
// doesn't know first, and values that it doesn't take once those are gone.
const refusedRounds = 5

// refusedLimit is for all of them; each takes a few milliseconds, but seconds on
// a machine that is far too busy.
const refusedLimit = time.Minute

// Refused returns which of the parameters PostgreSQL would not start with, and
// why in its own words. It reads them from a file of their own, so that the
// running instance and its files are not touched.
func (i *Instance) ValidateParameters(ctx context.Context, parameters map[string]string) (map[string]conf.Refusal, error) {
	ctx, cancel := context.WithTimeout(ctx, refusedLimit)
	defer cancel()
	dir, err := os.MkdirTemp(filepath.Dir(i.o.DataDir), "postgresql.conf.check")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	out := map[string]conf.Refusal{}
	for range refusedRounds {
		left := map[string]string{}
		for name, value := range parameters {
			if _, ok := out[name]; !ok {
				left[name] = value
			}
		}
		lines, err := i.tryFile(ctx, dir, conf.File(conf.Config{Parameters: left}))
		if err == nil {
			return out, nil
		}
		before := len(out)
		for _, l := range lines {
			if name, why := parseRefusal(l, left); name != "" {
				out[name] = conf.Refusal{Value: left[name], Reason: why}
			}
		}
		if len(out) == before {
			var exit *exec.ExitError
			if errors.As(err, &exit) {
				err = exit // without PostgreSQL's words: they may hold a value
			}
			return nil, fmt.Errorf("check the parameters: %w", err)
		}
	}
	return out, nil
}

// tryFile has PostgreSQL read text as its configuration and print one value. It
// returns what PostgreSQL says beside that.
func (i *Instance) tryFile(ctx context.Context, dir, text string) (lines []string, err error) {
	if err := os.WriteFile(filepath.Join(dir, "postgresql.conf"), []byte(text), 0o600); err != nil {
		return nil, err
	}
	err = i.run(ctx, program{
		name: "postgres",
		// What the file says of messages must not hide those that are looked for.
		args: []string{"-D", dir, "-c", "lc_messages=C", "-c", "log_destination=stderr", "-c", "log_min_messages=warning",
			"-c", "log_error_verbosity=default", "-c", "log_line_prefix=", "-C", "data_directory"},
		env:  []string{"LC_ALL=C"},
		line: func(l string) { lines = append(lines, l) },
	})
	return lines, err
}

var (
	refusedParameter = regexp.MustCompile(`parameter "([^"]+)"`)
	inOwnFile        = regexp.MustCompile(` in file "[^"]*" line \d+$`)
	// A value may be a secret, as in an archive_command, and reasons are logged and
	// published.
	valueAfter  = regexp.MustCompile(`(parameter "[^"]+"): .*`)
	valueBefore = regexp.MustCompile(`^.* (is outside the valid range for parameter )`)
)

// parseRefusal returns which of the parameters a line of PostgreSQL's log refuses,
// "" for none, and the line's words without the value.
func parseRefusal(line string, parameters map[string]string) (name, why string) {
	m := refusedParameter.FindStringSubmatch(line)
	_, why, found := strings.Cut(line, ":  ")
	if m == nil || !found {
		return "", ""
	}
	for name := range parameters {
		if strings.EqualFold(name, m[1]) { // it tells its own spelling
			why = valueAfter.ReplaceAllString(inOwnFile.ReplaceAllString(why, ""), "$1")
			return name, valueBefore.ReplaceAllString(why, "the value $1")
		}
	}
	return "", ""
}

// ConfigFileErrors returns which parameters in its files the running instance does
// not take, and why. If it doesn't know one of them, it has taken none of the
// changes, and tells of values only once that one is gone.
func (i *Instance) ConfigFileErrors(ctx context.Context) (map[string]string, error) {
	out := map[string]string{}
	err := i.ask(ctx, i.session, func(ctx context.Context, c *sql.Conn) error {
		// What waits for a restart has an error too, but its value was taken.
		rows, err := queryRows(ctx, c, `
			select f.name, f.error
			from pg_file_settings f left join pg_settings s on lower(s.name) = lower(f.name)
			where f.name is not null and f.error is not null and not coalesce(s.pending_restart, false)`,
			func(rows *sql.Rows) (r [2]string, err error) { return r, rows.Scan(&r[0], &r[1]) })
		for _, r := range rows {
			out[r[0]] = r[1]
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("check the parameters: %w", err)
	}
	return out, nil
}

// Fixed returns the parameters that the running instance takes only when it starts, in lower
// case. It knows those of the extensions that it has loaded.
func (i *Instance) RestartOnlyParameters(ctx context.Context) (names []string, err error) {
	err = i.ask(ctx, i.session, func(ctx context.Context, c *sql.Conn) error {
		names, err = queryRows(ctx, c, "select lower(name) from pg_settings where context = 'postmaster'",
			func(rows *sql.Rows) (name string, err error) { return name, rows.Scan(&name) })
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("ask which parameters take a restart: %w", err)
	}
	return names, nil
}

// Pending returns the parameters that wait for a restart, with the values that are in
// force.
func (i *Instance) PendingRestart(ctx context.Context) (map[string]string, error) {
	out := map[string]string{}
	err := i.ask(ctx, i.session, func(ctx context.Context, c *sql.Conn) error {
		rows, err := queryRows(ctx, c, "select name, setting from pg_settings where pending_restart",
			func(rows *sql.Rows) (r [2]string, err error) { return r, rows.Scan(&r[0], &r[1]) })
		for _, r := range rows {
			out[r[0]] = r[1]
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("ask which parameters wait for a restart: %w", err)
	}
	return out, nil
}

// HBAFileError returns the first line of pg_hba.conf that the running instance
// does not take, counted from 1, and why; 0 when it takes all. With such a line
// in it PostgreSQL goes on by the file that it read before.
func (i *Instance) HBAFileError(ctx context.Context) (line int, why string, err error) {
	err = i.ask(ctx, i.session, func(ctx context.Context, c *sql.Conn) error {
		// A line that is taken, but has no effect now, has a type and an error.
		err := c.QueryRowContext(ctx, "select line_number, error from pg_hba_file_rules where error is not null and type is null order by 1 limit 1").Scan(&line, &why)
		if err == sql.ErrNoRows {
			return nil
		}
		return err
	})
	if err != nil {
		return 0, "", fmt.Errorf("check pg_hba.conf: %w", err)
	}
	return line, why, nil
}
