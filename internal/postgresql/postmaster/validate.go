package postmaster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/proc"
)

const (
	// maxValidationRounds bounds how often postgres is run. postgres reports unknown names first, and invalid values
	// only when no unknown name is left (ProcessConfigFileInternal in guc.c).
	maxValidationRounds = 5
	// validationTimeout covers all rounds. Each round takes milliseconds, but seconds on an overloaded host.
	validationTimeout = time.Minute
)

var (
	parameterName = regexp.MustCompile(`parameter "([^"]+)"`)
	fileLocation  = regexp.MustCompile(` in file "[^"]*" line \d+$`)
	// Values are removed from messages, which are logged and published. A value such as an
	// archive_command may contain secrets.
	trailingValue = regexp.MustCompile(`(parameter "[^"]+"): .*`)
	leadingValue  = regexp.MustCompile(`^.* (is outside the valid range for parameter )`)
)

// ValidateParameters returns the parameters with which PostgreSQL would not start, with its messages.
// It uses a temporary file, so the running server and its configuration are not affected.
func (p *Postmaster) ValidateParameters(
	ctx context.Context, parameters map[string]string,
) (map[string]conf.RejectedValue, error) {
	return p.ValidateParametersFor(ctx, 0, parameters)
}

// ValidateParametersFor is ValidateParameters for the programs that proc.Runner.For returns.
func (p *Postmaster) ValidateParametersFor(
	ctx context.Context, major int, parameters map[string]string,
) (map[string]conf.RejectedValue, error) {
	ctx, cancel := context.WithTimeout(ctx, validationTimeout)
	defer cancel()
	dir, err := os.MkdirTemp(filepath.Dir(p.dir.Path()), "postgresql.conf.check")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(dir) }()

	rejected := map[string]conf.RejectedValue{}
	remaining := maps.Clone(parameters)
	for range maxValidationRounds {
		lines, err := p.loadConfig(ctx, major, dir, remaining)
		if err == nil {
			break
		}

		before := len(rejected)
		for _, line := range lines {
			if name, reason := parseRejection(line, remaining); name != "" {
				isUnknown := strings.HasPrefix(reason, "unrecognized configuration parameter")
				rejected[name] = conf.RejectedValue{Value: remaining[name], Reason: reason, UnknownName: isUnknown}
			}
		}
		if len(rejected) == before {
			if exit, ok := errors.AsType[*exec.ExitError](err); ok {
				err = exit // without the output, which may contain a value
			}
			return nil, fmt.Errorf("check the parameters: %w", err)
		}
		for name := range rejected {
			delete(remaining, name)
		}
	}
	return rejected, nil
}

// loadConfig makes postgres load a configuration with these parameters and exit. It returns the output.
func (p *Postmaster) loadConfig(
	ctx context.Context, major int, dir string, parameters map[string]string,
) ([]string, error) {
	text := conf.File(conf.Config{Parameters: parameters})
	if err := os.WriteFile(filepath.Join(dir, "postgresql.conf"), []byte(text), 0o600); err != nil {
		return nil, err
	}

	var lines []string
	err := p.programs.Run(ctx, proc.Command{
		Name:   "postgres",
		Major:  major,
		Args:   append(checkArgs(dir), "-C", "data_directory"),
		Env:    []string{"LC_ALL=C"},
		OnLine: func(line string) { lines = append(lines, line) },
	})
	return lines, err
}

// checkArgs returns the arguments for a server in dir whose messages the file's parameters can't hide or change.
func checkArgs(dir string) []string {
	return []string{
		"-D", dir, "-c", "lc_messages=C", "-c", "log_destination=stderr", "-c", "log_min_messages=warning",
		"-c", "log_error_verbosity=default", "-c", "log_line_prefix=",
	}
}

// parseRejection returns the parameter that a log line rejects, or "", and the message without the
// value.
func parseRejection(line string, parameters map[string]string) (name, reason string) {
	match := parameterName.FindStringSubmatch(line)
	_, message, found := strings.Cut(line, ":  ")
	if match == nil || !found {
		return "", ""
	}
	for name := range parameters {
		if strings.EqualFold(name, match[1]) { // PostgreSQL uses its own spelling
			message = fileLocation.ReplaceAllString(message, "")
			message = trailingValue.ReplaceAllString(message, "$1")
			return name, leadingValue.ReplaceAllString(message, "the value $1")
		}
	}
	return "", ""
}
