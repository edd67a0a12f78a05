package execute

import (
	"context"
	"sync"

	"stolon/internal/keeper/clusterview"
	"stolon/internal/keeper/reconcile"
)

// canceler cancels the work of one goroutine when that work is no longer required. The zero value is ready for use.
type canceler struct {
	mu         sync.Mutex
	cancel     context.CancelFunc // nil unless run is in progress
	conditions []func() bool
}

// run calls do with a context that ends when isRequired no longer holds. If do fails after that, run returns
// clusterview.ErrStepObsolete.
func (c *canceler) run(ctx context.Context, isRequired func() bool, do func(context.Context) error) error {
	workCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	c.watch(cancel, isRequired)
	defer c.watch(nil)
	c.cancelIfObsolete() // the cluster data may have changed since the decision

	err := workCtx.Err()
	if err == nil {
		err = do(workCtx)
	}
	if err != nil && workCtx.Err() != nil && ctx.Err() == nil {
		return clusterview.ErrStepObsolete
	}
	return err
}

func (c *canceler) watch(cancel context.CancelFunc, conditions ...func() bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cancel = cancel
	c.conditions = conditions
}

// require adds a condition for the rest of the work in progress. Only the function that run calls may call it.
func (c *canceler) require(condition func() bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.conditions = append(c.conditions, condition)
}

// cancelIfObsolete is called after each read of the store and each sample, from any goroutine.
func (c *canceler) cancelIfObsolete() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, holds := range c.conditions {
		if !holds() {
			c.cancel()
			return
		}
	}
}

// sameAssignment returns the condition on which a step continues: the keeper's assignment is still that of the step's
// input. Unusable cluster data cancels nothing.
func sameAssignment(reader *clusterview.Reader, in reconcile.Input) func() bool {
	decided := reader.View()
	decided.Data = in.Data
	assignment := decided.Assignment()
	return func() bool {
		view := reader.View()
		return view.Data == nil || view.Assignment() == assignment
	}
}
