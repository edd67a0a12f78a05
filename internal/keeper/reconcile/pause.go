package reconcile

import "stolon/internal/event"

// whilePaused returns what is left of a step while an operator has the cluster paused:
// PostgreSQL is neither started nor stopped, restarted or copied. Its configuration goes
// on following the cluster data, or commits would wait for a synchronous standby that is
// dead, or for none; and what stolon itself had begun is finished, so that a pause leaves
// nothing down that an operator did not stop (doc/protocol.md K15).
func (in Input) whilePaused(step Step) Step {
	switch step.(type) {
	case Done, Idle, Wait, Refuse, Reload, ChangeSlots, Note, Record, Promote:
		return step
	case Start:
		if in.Own.TookDown {
			return step
		}
		return Idle{Because(event.StartPaused)}
	case Stop:
		if in.Own.ShutsDown { // the first one hangs, and it is to be started again
			return step
		}
		return Idle{Because(event.StopPaused, step.Why().String())}
	}
	return Idle{Because(event.StepPaused, step.Why().String())}
}
