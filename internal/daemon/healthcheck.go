package daemon

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"stolon/internal/health"
)

// healthCheck is the value of --healthcheck. It is "" if the flag is absent.
type healthCheck string

const (
	checkAlive healthCheck = "alive"
	checkReady healthCheck = "ready"
)

func (h *healthCheck) addFlag(fs *pflag.FlagSet) {
	fs.Var(h, healthCheckFlag, "instead of starting, check the liveness of the daemon at "+
		"--metrics-listen-address, or with --healthcheck=ready its readiness; exit status 0 means healthy")
	fs.Lookup(healthCheckFlag).NoOptDefVal = string(checkAlive)
}

// String, Set and Type implement pflag.Value.
func (h *healthCheck) String() string { return string(*h) }
func (h *healthCheck) Type() string   { return "string" }
func (h *healthCheck) Set(value string) error {
	*h = healthCheck(value)
	if *h != checkAlive && *h != checkReady {
		return fmt.Errorf("must be %s or %s", checkAlive, checkReady)
	}
	return nil
}

// checkHealth queries the daemon that runs with the same flags.
func (f *Flags) checkHealth(cmd *cobra.Command) error {
	if args := cmd.Flags().Args(); len(args) > 0 {
		return fmt.Errorf("unknown argument %q; write --healthcheck=ready in one word", args[0])
	}
	if f.MetricsAddress == "" {
		return errors.New("--healthcheck needs the daemon's --metrics-listen-address, " +
			"where it serves its health checks; set it for both")
	}

	check := health.Liveness
	if f.healthCheck == checkReady {
		check = health.Readiness
	}
	query := health.Check
	if f.webConfigFile != "" {
		query = health.CheckLocal
	}
	if err := query(cmd.Context(), f.MetricsAddress, check); err != nil {
		return fmt.Errorf("--healthcheck at --metrics-listen-address %s: %w", f.MetricsAddress, err)
	}

	fmt.Fprintln(cmd.OutOrStdout(), "ok")
	return nil
}
