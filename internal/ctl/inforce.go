package ctl

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/store"
)

const (
	// answerLimit is how long update waits until a keeper says whether PostgreSQL has accepted
	// the change. That normally takes a fraction of a second.
	answerLimit = 3 * time.Second
	askEvery    = 50 * time.Millisecond
)

// tellRefused waits until the keepers have applied changed pgParameters and pgHBA, and prints
// what PostgreSQL refuses or applies only after a restart. It doesn't wait if no running keeper
// could answer.
func (c *ctl) tellRefused(st *store.Client, before, after cluster.Settings) {
	if maps.Equal(before.PGParameters, after.PGParameters) && slices.Equal(before.PGHBA, after.PGHBA) {
		return
	}
	c.tellIgnored(before, after)
	ctx, cancel := context.WithTimeout(context.Background(), answerLimit)
	defer cancel()
	for {
		state, err := st.State(ctx)
		if err != nil || state.Data == nil {
			return
		}
		said := inForce(state, after)
		if len(said.problems) > 0 || !said.waiting {
			for _, p := range said.problems {
				fmt.Fprintf(c.stderr, "WARNING: %s\n", cluster.Printable(p))
			}
			if len(said.restartDue) > 0 && !after.AutomaticPgRestart {
				fmt.Fprintf(c.stderr, "PostgreSQL must be restarted on %s to apply this; run \"stolonctl restart --pending\"\n", strings.Join(said.restartDue, ", "))
			}
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(askEvery):
		}
	}
}

// settled is what the keepers have reported about the settings.
type settled struct {
	problems   []string // settings that PostgreSQL has refused
	restartDue []string // keepers whose PostgreSQL must be restarted for some settings
	waiting    bool     // some keepers have not applied the settings yet
}

func inForce(st *store.State, set cluster.Settings) (said settled) {
	for _, uid := range cluster.SortedKeys(st.Keepers) {
		info, db := st.Keepers[uid], st.Data.DBOf(uid)
		if db == nil || !db.Status.Healthy || !slices.Contains(info.Features, cluster.FailClosedPromotion) {
			continue // it is down, has no DB, or is of 0.17 and doesn't report this
		}
		s := info.PostgresState
		if !maps.Equal(db.Spec.PGParameters, set.PGParameters) || !slices.Equal(db.Spec.PGHBA, set.PGHBA) ||
			s == nil || s.UID != db.UID || s.Generation != db.Generation {
			said.waiting = true
			continue
		}
		if s.RestartDue {
			said.restartDue = append(said.restartDue, uid)
		}
		for _, p := range info.Problems {
			if p.Code == event.RefusedSetting && !slices.Contains(said.problems, p.String()) {
				said.problems = append(said.problems, p.String())
			}
		}
	}
	return said
}
