package reconcile

import (
	"reflect"

	"stolon/internal/event"
)

// Reason says why a step is taken, or why there is none. The zero value means no reason.
type Reason struct {
	Code event.Code
	args []any // the values of the code's parameters
}

// Because returns a reason. args are the values of the parameters that the catalog lists for the code.
func Because(code event.Code, args ...any) Reason { return Reason{code, args} }

// Why returns the reason itself, so that every type that embeds a Reason is a Step.
func (r Reason) Why() Reason { return r }

// Equal reports whether r and other have the same code and arguments.
func (r Reason) Equal(other Reason) bool { return reflect.DeepEqual(r, other) }

// Problem returns the reason's text and remedy.
func (r Reason) Problem() event.Problem { return event.Event{Code: r.Code, Args: r.args}.Problem() }

// String returns the text for logs and for "stolonctl status".
func (r Reason) String() string { return r.Problem().String() }
