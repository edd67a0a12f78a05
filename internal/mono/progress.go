package mono

import (
	"context"
	"time"
)

// WhileAdvancing limits a wait by time without progress. It calls wait with a context that ends after the timeout, and
// calls it again as long as advancedAt returns a time within the last timeout. So wait must be able to continue where
// its context has interrupted it.
//
// advancedAt returns zero if there has been no progress. A timeout of 0 means no limit. The result is that of the last
// call of wait.
func (c Clock) WhileAdvancing(
	ctx context.Context, timeout time.Duration, advancedAt func() Time, wait func(context.Context) error,
) error {
	for remaining := timeout; ; {
		attemptCtx, cancel := WithTimeout(ctx, remaining)
		err := wait(attemptCtx)
		expired := attemptCtx.Err() != nil && ctx.Err() == nil
		cancel()
		if err == nil || !expired {
			return err
		}

		at := advancedAt()
		if remaining = timeout - c.Since(at); at.IsZero() || remaining <= 0 {
			return err
		}
	}
}
