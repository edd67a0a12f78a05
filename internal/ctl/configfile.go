package ctl

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"stolon/internal/daemon"
)

// packagesConfigFile is the environment file that the packages' services share.
const packagesConfigFile = "/etc/stolon/cluster.env"

// resolveFlags completes the global flags from System.ConfigFile, and validates them.
//
// If a flag or a variable names a cluster or a store, the file is not read at all. Otherwise the file's credentials
// could be sent to another store, or a command that is meant for another cluster could change this one.
func (e *env) resolveFlags(flags *pflag.FlagSet) error {
	selector := selectingFlag(flags)
	if selector == "" {
		if err := e.applyConfigFile(flags); err != nil {
			return fmt.Errorf("cannot read %s: %w; correct that, or give --cluster-name and the --store-... flags",
				e.ConfigFile, err)
		}
	} else if _, err := os.Stat(e.ConfigFile); err == nil {
		e.configFileHint = fmt.Sprintf("%s is not read, because --%s or its variable is set. "+
			"Give all settings of the cluster and its store, or none to use that file", e.ConfigFile, selector)
	}

	err := e.flags.Check()
	if err != nil && e.configFileHint != "" {
		return fmt.Errorf("%w\n%s", err, e.configFileHint)
	}
	return err
}

// selectingFlag returns a flag that is set and names a cluster or a store, or "" if there is none.
func selectingFlag(flags *pflag.FlagSet) string {
	for _, name := range []string{
		"cluster-name", "store-backend", "store-endpoints", "store-prefix",
		"kubeconfig", "kube-context", "kube-namespace", "kube-resource-kind",
	} {
		if flags.Changed(name) {
			return name
		}
	}
	return ""
}

// applyConfigFile sets the flags that are still unset from System.ConfigFile, if that exists.
func (e *env) applyConfigFile(flags *pflag.FlagSet) error {
	text, err := os.ReadFile(e.ConfigFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	variables, err := parseConfigFile(string(text))
	if err != nil {
		return err
	}

	unset := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.VisitAll(func(f *pflag.Flag) {
		hasPassword := f.Name == "store-password-file" && e.flags.Password.Given() // possibly without the flag
		if !f.Changed && !hasPassword {
			unset.AddFlag(f)
		}
	})
	return daemon.FlagsFromEnv(unset, envPrefix, func(name string) string { return variables[name] })
}

// parseConfigFile returns the variables that concern stolonctl in an environment file. As in systemd, a value may be
// quoted, a backslash continues a line, and nothing is expanded. Errors contain no values, which may be secret.
func parseConfigFile(text string) (map[string]string, error) {
	variables := map[string]string{}
	lines := strings.Split(text, "\n")
	for i := 0; i < len(lines); i++ {
		line := strings.TrimSpace(lines[i])
		if !strings.HasPrefix(line, "STOLON") {
			continue // a comment, or another program's variable
		}
		for strings.HasSuffix(line, `\`) && i+1 < len(lines) {
			i++
			line = strings.TrimSuffix(line, `\`) + strings.TrimSpace(lines[i])
		}

		name, value, isAssignment := strings.Cut(line, "=")
		value, isComplete := unquote(strings.TrimSpace(value))
		if !isAssignment || !isComplete {
			return nil, fmt.Errorf(`line %d is neither NAME=value nor NAME="value"`, i+1)
		}
		variables[strings.TrimSpace(name)] = value
	}
	return variables, nil
}

// unquote removes the quotes around a value. It reports false if the value begins with a quote and doesn't end with it.
func unquote(value string) (string, bool) {
	for _, quote := range []string{`"`, `'`} {
		if rest, isQuoted := strings.CutPrefix(value, quote); isQuoted {
			return strings.CutSuffix(rest, quote)
		}
	}
	return value, true
}
