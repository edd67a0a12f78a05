package checkup

import (
	"context"
	"path/filepath"
	"slices"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
)

// describeAsides returns the directories that were set aside. It measures only those that are not in its previous
// result, because they don't change.
func (c *Collector) describeAsides(ctx context.Context, previous []cluster.Aside) []cluster.Aside {
	found, err := c.opts.DataDirectory.Asides(ctx)
	if err != nil {
		c.opts.Transitions.Logger.Debug("cannot list the old data directories", zap.Error(err))
		return previous
	}

	var asides []cluster.Aside
	for _, dir := range found {
		if dir.PartlyRemoved {
			continue
		}
		note := state.DecodeAsideNote(dir.Note)
		path := filepath.Join(c.opts.Setup.DataDir, dir.Name)
		aside := cluster.Aside{Path: path, Timeline: note.Timeline, Position: note.Position}
		isSame := func(a cluster.Aside) bool { return a.Path == path && a.Position == aside.Position }
		if i := slices.IndexFunc(previous, isSame); i >= 0 {
			aside.Size = previous[i].Size
		} else if aside.Size, err = c.opts.AsideSize(ctx, dir.Name); err != nil {
			return previous // the keeper is stopping
		}
		asides = append(asides, aside)
	}
	return asides
}
