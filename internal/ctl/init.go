package ctl

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/postgresql/conf"
	"stolon/internal/store"
)

func (c *ctl) init() *cobra.Command {
	var file string
	var yes, patch bool
	cmd := &cobra.Command{
		Use:   "init [cluster spec as JSON]",
		Short: "create a new cluster, which replaces an existing one",
		Long:  "Create a new cluster from a cluster spec, by default {\"initMode\":\"new\"}. It replaces an existing cluster.\nDepending on the spec, the keepers' databases will be overwritten.",
		RunE: c.with(1, func(st *store.Client, args []string) error {
			old, err := c.present(st)
			if err != nil {
				return err
			}
			spec, err := c.initialSpec(args, file, patch, old)
			if err != nil {
				return err
			}
			old.warn(c)
			fmt.Fprintln(c.stdout, "WARNING: The databases managed by the keepers will be overwritten depending on the provided cluster spec.")
			if !yes {
				if ok, err := c.confirm(); err != nil || !ok {
					return err
				}
			}
			next := cluster.New(c.newUID(), spec, c.now())
			if err := c.replace(st, old, next, event.InitRequested, func(now *store.State) store.Op { return giveUp(st, next.Cluster.UID, now) }); err != nil {
				return fmt.Errorf("cannot update cluster data: %w", err)
			}
			return nil
		}),
	}
	cmd.Flags().StringVarP(&file, "file", "f", "", `file with the cluster spec, "-" for standard input`)
	cmd.Flags().BoolVarP(&patch, "patch", "p", false, "merge the given JSON into the present cluster's spec (RFC 7386)")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}

// initialSpec reads and checks the spec before the user is asked to confirm.
func (c *ctl) initialSpec(args []string, file string, patch bool, old present) (*cluster.Spec, error) {
	data := []byte(`{"initMode":"new"}`)
	switch {
	case len(args) == 1 && file != "":
		return nil, errTwoSpecs
	case len(args) == 1:
		data = []byte(args[0])
	case file != "":
		var err error
		if data, err = c.readInput(file); err != nil {
			return nil, err
		}
	}
	var before *cluster.Spec
	if patch {
		if old.data == nil || old.data.Cluster == nil || old.data.Cluster.Spec == nil {
			return nil, errors.New("--patch: there is no cluster whose spec can be used; give the whole spec without --patch")
		}
		before = old.data.Cluster.Spec
	}
	spec, err := nextSpec(before, data, patch)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(spec.Validate(), conf.CheckNames(spec.PGParameters, nil)); err != nil {
		return nil, fmt.Errorf("invalid cluster spec: %w", err)
	}
	c.tellUnknown(data)
	c.tellRaised(spec.Settings())
	if why := spec.Settings().ArchiveOff(); why != "" {
		fmt.Fprintln(c.stderr, "WARNING: "+why)
	}
	return spec, nil
}

// giveUp returns the write that allows the keepers to replace their present data for the new
// cluster.
func giveUp(st *store.Client, clusterUID string, now *store.State) store.Op {
	var before *cluster.InitRecord
	if json.Unmarshal(now.Ext[cluster.ExtInit].Value, &before) != nil {
		before = nil // an unreadable record allows nothing
	}
	return store.Op{Key: st.ExtKey(cluster.ExtInit), Value: store.Encode(cluster.NewInitRecord(clusterUID, now.Data, before, now.Keepers))}
}

// replace writes new cluster data in the place of old, also if the cluster's sentinel has written
// in the meantime. It refuses to replace what the operator has not seen: data that was created,
// replaced or repaired since old was read. what is the entry in the history, and also returns a
// further write.
func (c *ctl) replace(st *store.Client, old present, next *cluster.ClusterData, what event.Code, also func(now *store.State) store.Op) error {
	ctx, cancel := c.request()
	defer cancel()
	for lost := false; ; {
		now, err := st.State(ctx)
		if err != nil {
			return err
		}
		switch uid := clusterUID(now.Data); {
		case lost && uid == next.Cluster.UID:
			return nil // it was written, and only the answer was lost
		case uid != clusterUID(old.data), old.exists != (now.Data != nil || now.DataErr != nil):
			return errors.New("the cluster data was created or replaced in the meantime; nothing was written")
		}
		// Without the condition, a request that the store carries out late would replace the data
		// of a cluster that is at work by then (doc/protocol.md C7).
		conds := []store.Condition{{Key: st.ClusterDataKey(), Revision: now.DataRevision}}
		_, err = st.Commit(ctx, conds, []store.Op{
			{Key: st.ClusterDataKey(), Value: store.Encode(next)}, st.KeepNewFields(next),
			st.AddHistory(now.History(), c.signed(cluster.HistoryEntry{What: what})), also(now),
		})
		lost = errors.Is(err, store.ErrOutcome) && next.Cluster.UID != clusterUID(old.data)
		if !lost && !errors.Is(err, store.ErrConflict) {
			return err
		}
	}
}

// clusterUID returns the UID of the cluster, "" if there is none.
func clusterUID(cd *cluster.ClusterData) string {
	if cd == nil || cd.Cluster == nil {
		return ""
	}
	return cd.Cluster.UID
}
