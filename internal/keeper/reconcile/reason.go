package reconcile

import "stolon/internal/event"

// Reason is why a step is taken, or why there is none. The zero value means no reason.
type Reason struct {
	Code event.Code
	args []any // the values of the code's parameters
}

// Because returns a reason. args are the values of the parameters that the catalog lists for the code.
func Because(code event.Code, args ...any) Reason { return Reason{code, args} }

// Why returns the reason itself, so that every type that embeds a Reason is a Step.
func (r Reason) Why() Reason { return r }

// Problem returns the reason's text and remedy.
func (r Reason) Problem() event.Problem { return event.Event{Code: r.Code, Args: r.args}.Problem() }

// String returns the text for logs and for "stolonctl status".
func (r Reason) String() string { return r.Problem().String() }
