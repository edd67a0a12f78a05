package flagutil

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"stolon/internal/health"
)

// healthCheck is the value of --healthcheck; "" is that the daemon is to run.
type healthCheck string

const (
	checkAlive healthCheck = "alive"
	checkReady healthCheck = "ready"
)

func (h *healthCheck) addFlag(fs *pflag.FlagSet) {
	fs.Var(h, healthCheckFlag, `don't run, but ask the daemon that does at --metrics-listen-address whether its loops go on, or by --healthcheck=ready whether it can do its work; exit status 0 is yes`)
	fs.Lookup(healthCheckFlag).NoOptDefVal = string(checkAlive)
}

// String, Set and Type implement pflag.Value.
func (h *healthCheck) String() string { return string(*h) }
func (h *healthCheck) Type() string   { return "string" }
func (h *healthCheck) Set(value string) error {
	if *h = healthCheck(value); *h != checkAlive && *h != checkReady {
		return fmt.Errorf("it is %s or %s", checkAlive, checkReady)
	}
	return nil
}

// checkHealth asks the daemon that runs with the same flags.
func (c *Common) checkHealth(ctx context.Context, cmd *cobra.Command) error {
	if args := cmd.Flags().Args(); len(args) > 0 {
		return fmt.Errorf("unknown argument %q; write --healthcheck=ready in one word", args[0])
	}
	if c.MetricsAddress == "" {
		return errors.New("--healthcheck needs the daemon's --metrics-listen-address, where it tells of its health; give it to both")
	}
	question := health.Alive
	if c.HealthCheck == checkReady {
		question = health.Ready
	}
	ask := health.Ask
	if c.WebConfigFile != "" {
		ask = health.AskLocal
	}
	if err := ask(ctx, c.MetricsAddress, question); err != nil {
		return fmt.Errorf("--healthcheck at --metrics-listen-address %s: %w", c.MetricsAddress, err)
	}
	fmt.Fprintln(cmd.OutOrStdout(), "ok")
	return nil
}
