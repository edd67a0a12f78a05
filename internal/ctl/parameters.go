package ctl

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/postgresql/conf"
	"stolon/internal/store"
)

// tellPlan prints the changes of the cluster spec, and what PostgreSQL says about them.
func (c *ctl) tellPlan(st *store.Client, cd *cluster.ClusterData, before, next *cluster.Spec) {
	said := c.askParameters(st, cd, before.Settings(), next.Settings())
	fmt.Fprint(c.stdout, c.plan(cd, before, next, said))
	c.tellIgnored(before.Settings(), next.Settings())
	c.tellBlocked(cd, before.Settings(), next.Settings())
	for _, w := range said.warnings {
		fmt.Fprintf(c.stderr, "WARNING: %s\n", cluster.Printable(w))
	}
}

// parametersSaid is PostgreSQL's answer about changed parameters.
type parametersSaid struct {
	restart  []string // parameters that require a restart
	refused  []string // parameters that PostgreSQL refuses on all keepers
	warnings []string // refused parameters, and keepers that could not be asked
}

// askParameters asks the PostgreSQL of each keeper about the pgParameters that change.
func (c *ctl) askParameters(st *store.Client, cd *cluster.ClusterData, before, after cluster.Settings) parametersSaid {
	op := cluster.Operation{ID: c.newUID(), Kind: cluster.OpCheckParameters, Args: cluster.OperationArgs{SetParameters: newParameters(before, after)}}
	_, ignored := conf.Parameters(conf.ParametersInput{User: op.Args.SetParameters})
	for _, w := range ignored {
		delete(op.Args.SetParameters, w.Parameter)
	}
	for _, name := range cluster.SortedKeys(before.PGParameters) {
		if _, stays := after.PGParameters[name]; !stays {
			op.Args.RemovedParameters = append(op.Args.RemovedParameters, name)
		}
	}
	if len(op.Args.SetParameters)+len(op.Args.RemovedParameters) == 0 {
		return parametersSaid{}
	}
	ctx, cancel := context.WithTimeout(context.Background(), answerLimit)
	defer cancel()
	state, err := st.State(ctx)
	if err != nil {
		return parametersSaid{warnings: []string{"PostgreSQL was not asked about the parameters: " + err.Error()}}
	}
	answers := map[string]cluster.Result{}
	var asked []string
	for _, uid := range keepersWithDB(cd) {
		info, there := state.Keepers[uid]
		switch {
		case !there || info.Stopping:
			answers[uid] = cluster.Result{Reason: "its keeper is not running"}
		case !info.Features.Has(cluster.Checking):
			answers[uid] = cluster.Result{Reason: "its keeper runs a version that doesn't support this"}
		default:
			asked = append(asked, uid)
		}
	}
	if len(asked) > 0 {
		err = c.collectAnswers(ctx, st, op, asked, answers)
	}
	return summarize(answers, err)
}

// collectAnswers asks the keepers and adds their answers to answers.
func (c *ctl) collectAnswers(ctx context.Context, st *store.Client, op cluster.Operation, asked []string, answers map[string]cluster.Result) error {
	missing := slices.Clone(asked)
	err := await(ctx, st, op, func(p store.Progress) bool {
		missing = slices.DeleteFunc(missing, func(uid string) bool {
			a, ok := p.Keepers[uid].Results.Of(op)
			if !ok {
				return false
			}
			answers[uid] = a
			return true
		})
		return len(missing) == 0
	})
	if err != nil && ctx.Err() == nil {
		return err
	}
	for _, uid := range missing {
		answers[uid] = cluster.Result{Reason: fmt.Sprintf("its keeper has not answered within %s", answerLimit)}
	}
	return nil
}

// summarize combines equal answers of several keepers. failed is why no keeper was asked.
func summarize(answers map[string]cluster.Result, failed error) parametersSaid {
	var said parametersSaid
	if failed != nil {
		said.warnings = append(said.warnings, "PostgreSQL was not asked about the parameters: "+failed.Error())
	}
	by := map[string][]string{} // keepers by their answer
	refusing := map[string]int{}
	for _, uid := range cluster.SortedKeys(answers) {
		a := answers[uid]
		said.restart = append(said.restart, a.Parameters.NeedsRestart...)
		for name, why := range a.Parameters.Rejected {
			text := "pgParameters: PostgreSQL refuses " + name + ": " + why
			if refusing[name]++; refusing[name] == len(answers) {
				said.refused = append(said.refused, name)
			}
			by[text] = append(by[text], uid)
		}
		if a.Reason != "" {
			text := "PostgreSQL was not asked about the parameters: " + a.Reason
			by[text] = append(by[text], uid)
		}
	}
	for _, text := range cluster.SortedKeys(by) {
		if len(by[text]) < len(answers) {
			text += " (" + strings.Join(by[text], ", ") + ")"
		}
		said.warnings = append(said.warnings, text)
	}
	return said
}
