package ctl

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/conninfo"
	"stolon/internal/postgresql/pgwire"
	"stolon/internal/status/live"
)

type demoteOptions struct {
	file    string
	timeout time.Duration
	force   bool
	discard bool
}

func newDemoteCommand(e *env) *cobra.Command {
	o := &demoteOptions{}
	cmd := &cobra.Command{
		Use:     "demote",
		Short:   "turn the cluster into a standby cluster of another site, and print the token that promotes that",
		Example: examples("stolonctl demote --file other-site.yaml --dry-run", "stolonctl demote --file other-site.yaml"),
		RunE:    e.withStore(0, o.run),
	}
	flags := cmd.Flags()
	flags.StringVarP(&o.file, "file", "f", "", `file with the standbyConfig for the other site, "-" for standard input`)
	flags.DurationVar(&o.timeout, "timeout", cluster.DefaultPrepareTimeout,
		"how long the preparation may take, during which clients are served")
	flags.BoolVar(&o.force, "force", false, "demote even if a proxy is silent; writes then pause until it is fenced")
	flags.BoolVar(&o.discard, discardFlag, false, discardUsage)
	flags.BoolVar(&e.dryRun, "dry-run", false, "only show what would happen")
	flags.BoolVarP(&e.yes, "yes", "y", false, yesUsage)
	return cmd
}

func (o *demoteOptions) run(e *env, _ []string) error {
	if o.timeout <= 0 {
		return fmt.Errorf("--timeout must be positive, not %s", o.timeout)
	}
	upstream, err := o.readUpstream(e)
	if err != nil {
		return err
	}
	op, err := newSwitchover(e, cluster.OperationArgs{
		Timeout: o.timeout, Force: o.force, DiscardUnreplicated: o.discard, Upstream: upstream,
	})
	if err != nil {
		return err
	}
	s, err := e.loadSnapshot()
	if err != nil {
		return err
	}
	if err := checkDemotion(e, s, upstream); err != nil {
		return err
	}
	inventory, err := previewDemotion(e, s, op.Args)
	if err != nil {
		return err
	}

	effect := "Clients are disconnected, and the cluster becomes a read-only standby of the other site. " +
		`No site accepts writes until you run "stolonctl promote --token" there. ` +
		describeLosses(inventory, cluster.KeeperInfo{}, nil)
	return e.runPlan(actionPlan{
		effect: strings.TrimSpace(effect),
		prompt: promptAlways,
		apply:  func() error { return runDemotion(e, op) },
	})
}

// previewDemotion asks the master's keeper to check the other site, and returns the master's inventory. If the keeper
// doesn't answer, a dry run fails. A real run continues with a nil inventory, because the demotion makes the same
// checks.
func previewDemotion(e *env, s live.Snapshot, args cluster.OperationArgs) (*cluster.Inventory, error) {
	refused := "not demoted"
	if e.dryRun {
		refused = "would not be demoted"
		if err := predictSwitchover(s, args); errors.Is(err, errNoVerdict) {
			return nil, err
		} else if err != nil {
			return nil, fmt.Errorf("%s: %w", refused, err)
		}
	}

	result, err := e.preview(s, args.Upstream, previewTimeout)
	if err != nil && e.dryRun {
		return nil, fmt.Errorf("can't tell whether the other site could take over: %w", err)
	}
	if result.State == cluster.OperationFailed {
		return nil, fmt.Errorf("%s: %s", refused, cluster.Printable(result.Reason))
	}
	if result.Inventory != nil && !args.DiscardUnreplicated {
		if why := result.Inventory.Refusal(cluster.KeeperInfo{}); why != "" {
			return nil, fmt.Errorf("%s: %s", refused, cluster.Printable(why))
		}
	}
	if result.Warning != "" {
		e.warnf("%s", cluster.Printable(result.Warning))
	}
	return result.Inventory, nil
}

// readUpstream reads a spec that has only a standbyConfig. The spec must come from a file instead of an argument,
// because the commands in it may contain secrets.
func (o *demoteOptions) readUpstream(e *env) (*cluster.StandbyConfig, error) {
	const usage = `--file must have only a standbyConfig, such as ` +
		`"standbyConfig: {standbySettings: {primaryConninfo: host=proxy.other-site user=repluser}}"`
	if o.file == "" {
		return nil, errors.New(usage)
	}
	input, err := readSpecInput(e, nil, o.file)
	if err != nil {
		return nil, err
	}
	spec, err := parseSpecInput(input.JSON, nil, false)
	if err != nil {
		return nil, err
	}

	upstream := spec.StandbyConfig
	hasOthers := len(cluster.UnknownFields(input.JSON)) > 0 ||
		!reflect.DeepEqual(*spec, cluster.Spec{StandbyConfig: upstream})
	if hasOthers || upstream == nil || upstream.StandbySettings.Conninfo() == "" {
		return nil, errors.New(usage)
	}
	if err := checkUpstreamConninfo(upstream.StandbySettings.PrimaryConninfo); err != nil {
		return nil, fmt.Errorf("standbyConfig.standbySettings.primaryConninfo can't be used: %w", err)
	}
	return upstream, nil
}

// checkUpstreamConninfo checks what doesn't depend on the environment, which is another one for the keepers.
func checkUpstreamConninfo(text string) error {
	settings, err := conninfo.Parse(text)
	if err != nil {
		return err
	}
	if len(settings.Secrets()) > 0 {
		return errors.New("it contains a password, which every reader of the store would see; " +
			"put that in a file on each keeper's machine, and name the file with passfile=")
	}
	_, err = pgwire.NewConnector(settings)
	return err
}

// checkDemotion returns why the cluster can't be demoted now, or nil.
func checkDemotion(e *env, s live.Snapshot, upstream *cluster.StandbyConfig) error {
	st := s.State
	switch legacy := st.Legacy(); {
	case st.Pause != nil:
		return pausedError(st.Pause)
	case st.Data.Cluster.Spec.Settings().Role != cluster.RoleMaster:
		return errors.New(`this is a standby cluster already; if it was demoted, "stolonctl status" shows the token`)
	case len(legacy) > 0:
		return fmt.Errorf("%s runs stolon 0.17, which doesn't support a demotion; upgrade it", legacy[0])
	case st.Data.Upgrade() != nil:
		return errors.New(`an upgrade has not been finished; run "stolonctl upgrade --finish" first`)
	}

	spec := *st.Data.Cluster.Spec
	spec.StandbyConfig = upstream
	if err := e.setSpec(st.Data.Clone(), &spec); err != nil {
		return err
	}
	return e.checkLeader()
}

// runDemotion submits the demotion, and prints its phases and then the token.
func runDemotion(e *env, op cluster.Operation) error {
	phases := newPhaseLog(e)
	x := phases.execution(op)
	x.history = event.DemoteRequested
	_, err := e.execute(x)
	switch {
	case err != nil:
		return fmt.Errorf(`%w; "stolonctl status" shows the token if the cluster was demoted`, err)
	case phases.result.Token == nil:
		return fmt.Errorf("not demoted: %s", cluster.Printable(phases.result.Reason))
	case phases.result.Losses != "":
		e.warnf("not replicated to the other site: %s", cluster.Printable(phases.result.Losses))
	}
	e.printf("demoted in %.3f s; at the other site, run: stolonctl promote --token %s\n",
		phases.total().Seconds(), cluster.Printable(phases.result.Token.String()))
	return nil
}
