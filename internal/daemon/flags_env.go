package daemon

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// healthCheckFlag is the name of the daemons' flag that queries a running daemon instead of starting one.
const healthCheckFlag = "healthcheck"

// sharedPrefix is the prefix of the environment variables that all programs read.
const sharedPrefix = "STOLON"

// InEnv reports whether the flag can be set in the environment. A flag that replaces the program's normal work, such as
// --version, can't be set there, because all programs in a container share its environment.
func InEnv(flag string) bool { return flag != "help" && flag != "version" && flag != healthCheckFlag }

// FlagsFromEnv sets flags from the environment: with prefix STKEEPER, --pg-port from STKEEPER_PG_PORT.
// The flags that identify the cluster can also be set for all programs at once, as in
// STOLON_CLUSTER_NAME; a program's own variable takes precedence. Empty variables are ignored.
//
// Call it before parsing the command line, which overrides the environment.
func FlagsFromEnv(fs *pflag.FlagSet, prefix string, getenv func(string) string) error {
	var lastErr error
	fs.VisitAll(func(f *pflag.Flag) {
		if !InEnv(f.Name) {
			return
		}
		name := variableFor(f, prefix, getenv)
		if secret, ok := f.Value.(*secretFile); ok {
			secret.setFromEnv(name, getenv)
		}
		value := getenv(name)
		if value == "" {
			return
		}

		// The deprecation notice is printed only for the command line.
		notice := f.Deprecated
		f.Deprecated = ""
		if err := fs.Set(f.Name, value); err != nil {
			lastErr = fmt.Errorf("invalid value %q for %s: %w; correct or unset that variable", value, name, err)
		}
		f.Deprecated = notice
	})
	return lastErr
}

// UnknownVariables returns the sorted names of the variables in environ that have the prefix, but that FlagsFromEnv
// doesn't read. Such a variable may be a misspelled setting, or one of another version. It is no error, because
// Kubernetes and users' scripts set variables with these prefixes too. Its value may be a secret.
func UnknownVariables(fs *pflag.FlagSet, prefix string, environ []string) []string {
	known := map[string]bool{}
	fs.VisitAll(func(f *pflag.Flag) {
		name := EnvName(prefix, f.Name)
		known[name] = InEnv(f.Name)
		if _, isSecret := f.Value.(*secretFile); isSecret {
			known[secretVariable(name)] = true
		}
	})

	var unknown []string
	for _, variable := range environ {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, prefix+"_") && !known[name] {
			unknown = append(unknown, name)
		}
	}
	slices.Sort(unknown)
	return unknown
}

// variableFor returns the variable to read for a flag: the program's own, unless only the shared one is set.
func variableFor(f *pflag.Flag, prefix string, getenv func(string) string) string {
	_, isSecret := f.Value.(*secretFile)
	isSet := func(name string) bool {
		return getenv(name) != "" || (isSecret && getenv(secretVariable(name)) != "")
	}

	own, shared := EnvName(prefix, f.Name), EnvName(sharedPrefix, f.Name)
	if isShared(f.Name) && !isSet(own) && isSet(shared) {
		return shared
	}
	return own
}

// EnvName returns the environment variable that sets a flag.
func EnvName(prefix, flag string) string {
	return prefix + "_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// isShared reports whether the flag can be set for all programs at once. Only few flags can, because
// Kubernetes sets variables such as STOLON_PORT in every pod if there is a service "stolon".
func isShared(flag string) bool { return flag == "cluster-name" || strings.HasPrefix(flag, "store-") }
