package ctl

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/conf"
	"stolon/internal/store"
)

// defaultInitSpec is the spec of "stolonctl init" without an argument.
const defaultInitSpec = `{"initMode":"new"}`

type initOptions struct {
	file  string
	patch bool
}

func newInitCommand(e *env) *cobra.Command {
	o := &initOptions{}
	cmd := &cobra.Command{
		Use:   "init [cluster spec as JSON or YAML]",
		Short: "create a new cluster, which replaces an existing one",
		Long: "Create a new cluster from a cluster spec, by default " + defaultInitSpec + ". " +
			"It replaces an existing cluster.\nDepending on the spec, the keepers' databases will be overwritten.",
		Example: examples(`stolonctl init '{"initMode": "new"}'`, "stolonctl init --yes --file spec.json"),
		RunE:    e.withStore(1, o.run),
	}
	flags := cmd.Flags()
	flags.StringVarP(&o.file, "file", "f", "", `file with the cluster spec, "-" for standard input`)
	flags.BoolVarP(&o.patch, "patch", "p", false, "merge the given fields into the present cluster's spec (RFC 7386)")
	flags.BoolVarP(&e.yes, "yes", "y", false, yesUsage)
	return cmd
}

func (o *initOptions) run(e *env, args []string) error {
	old, err := e.readExistingData()
	if err != nil {
		return err
	}
	spec, err := o.readSpec(e, args, old)
	if err != nil {
		return err
	}

	return e.runPlan(actionPlan{
		summary: old.removalWarning() + // as in 0.17
			"WARNING: The databases managed by the keepers will be overwritten depending on the provided cluster spec." +
			e.unreachableKeepersWarning(old.data),
		prompt: promptAlways,
		apply: func() error {
			err := e.replaceData(old, store.Replacement{
				Data:        cluster.New(e.NewUID(), spec, e.Now()),
				DiscardData: true,
				Entry:       cluster.HistoryEntry{What: event.InitRequested},
			})
			if err != nil {
				return fmt.Errorf("cannot update cluster data: %w", err)
			}
			return nil
		},
	})
}

// unreachableKeepersWarning returns a further line of warning if keepers of the old cluster, which may be nil or
// invalid, could miss its replacement. Together they would renew the proxies' leases indefinitely.
func (e *env) unreachableKeepersWarning(old *cluster.ClusterData) string {
	if !old.HasSpec() || old.Validate() != nil || !old.Cluster.Spec.Settings().LeaseGrants {
		return ""
	}
	var infos map[string]cluster.KeeperInfo
	if state, err := e.readState(); err == nil { // otherwise none is known to be reachable
		infos = state.Keepers
	}

	var unreachable []string
	for _, uid := range keepersWithDB(old) {
		status := old.Keepers[uid].Status
		if status.Peer.IsZero() || status.Ended == cluster.Stopped {
			return "" // it grants nothing, so no lease is renewed
		}
		if _, reports := infos[uid]; !reports || !status.Healthy {
			unreachable = append(unreachable, uid)
		}
	}
	if len(unreachable) == 0 {
		return ""
	}
	return "\nWARNING: These keepers don't reach the store: " + strings.Join(unreachable, ", ") + ". Continue only if a " +
		"keeper of the current cluster is stopped or reaches the store; otherwise its master keeps serving clients."
}

// readSpec reads and validates the spec of the new cluster, and prints warnings about it.
func (o *initOptions) readSpec(e *env, args []string, old existingData) (*cluster.Spec, error) {
	input := []byte(defaultInitSpec)
	if len(args) > 0 || o.file != "" {
		var err error
		if input, err = readSpecInput(e, args, o.file); err != nil {
			return nil, err
		}
	}

	var base *cluster.Spec
	if o.patch {
		if !old.data.HasSpec() {
			return nil, errors.New("--patch: there is no cluster whose spec can be used; " +
				"give the whole spec without --patch")
		}
		base = old.data.Cluster.Spec
	}
	spec, err := parseSpecInput(input, base, o.patch)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(spec.Validate(), conf.CheckNames(spec.PGParameters, nil)); err != nil {
		return nil, fmt.Errorf("invalid cluster spec: %w", err)
	}

	warnUnknownFields(e, input)
	warnShortFailInterval(e, spec.Settings())
	if reason := spec.Settings().ArchiveOff(); reason != "" {
		e.warnf("%s", reason)
	}
	return spec, nil
}
