package keeper

import (
	"context"
	"slices"
	"strings"

	"stolon/internal/cluster"
)

// checkLoop asks PostgreSQL about the parameters that operators ask about, also while a step
// is under way. Nothing is changed for that.
func (k *Keeper) checkLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-k.wakeCheck:
		}
		answer := k.checkParameters(ctx, k.reader.View().Requests.Check)
		k.updateShared(func(s *shared) { s.checked = &answer })
		k.news.Notify()
	}
}

func (k *Keeper) checkParameters(ctx context.Context, req cluster.ParametersRequest) cluster.ParametersAnswer {
	a := cluster.ParametersAnswer{ID: req.ID, Refused: map[string]string{}}
	refused, err := k.opts.Postmaster.ValidateParameters(ctx, req.PGParameters)
	if err != nil {
		a.Failed = err.Error()
		return a
	}
	s := k.snapshot()
	for name, r := range refused {
		a.Refused[name] = r.Reason + "; " + s.insteadOf(name)
	}
	if !s.Report.DataDir.Running {
		return a
	}
	fixed, err := k.opts.Client.RestartOnlyParameters(ctx)
	if err != nil {
		a.Failed = err.Error()
	}
	for _, name := range append(cluster.SortedKeys(req.PGParameters), req.Removed...) {
		if slices.Contains(fixed, strings.ToLower(name)) && a.Refused[name] == "" {
			a.Restart = append(a.Restart, name)
		}
	}
	return a
}

// answerToAsked returns the answer to what is asked at the moment; nil for none.
func (s shared) answerToAsked() *cluster.ParametersAnswer {
	if id := s.Requests.Check.ID; id == "" || s.checked == nil || s.checked.ID != id {
		return nil
	}
	return s.checked
}
