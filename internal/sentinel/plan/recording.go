package plan

import (
	"strconv"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/sentinel/detector"
)

// Recording is the complete input and the outcome of a decision, from which another program can repeat
// it. It can be stored as JSON.
type Recording struct {
	Input Input
	State detector.State
	// UIDs and Picks are the results of Input.NewUID and Input.Pick.
	UIDs    []string `json:",omitempty"`
	Picks   []int    `json:",omitempty"`
	Outcome Outcome
}

// Outcome is the effect of a decision, without its texts.
type Outcome struct {
	Data    *cluster.ClusterData
	Records cluster.Records
	// Events has the code and the subject of each event.
	Events []string
}

// NextRecorded is like Next, and also returns the recording of the decision.
func NextRecorded(in Input, state detector.State) (Decision, *Recording) {
	r := &Recording{Input: in, State: state}
	in.NewUID = func() string {
		uid := r.Input.NewUID()
		r.UIDs = append(r.UIDs, uid)
		return uid
	}
	in.Pick = func(n int) int {
		pick := r.Input.Pick(n)
		r.Picks = append(r.Picks, pick)
		return pick
	}

	d := Next(in, state)
	r.Outcome = outcomeOf(d)
	return d, r
}

// Replay repeats the decision with the current code, which may need UIDs or picks that were not recorded.
func (r *Recording) Replay() Outcome {
	uids, picks := r.UIDs, r.Picks

	in := r.Input
	in.NewUID = func() string {
		if len(uids) == 0 {
			return "new" + strconv.Itoa(len(r.UIDs))
		}
		uid := uids[0]
		uids = uids[1:]
		return uid
	}
	in.Pick = func(n int) int {
		if len(picks) == 0 {
			return 0
		}
		pick := picks[0]
		picks = picks[1:]
		return min(pick, n-1)
	}
	return outcomeOf(Next(in, r.State))
}

func outcomeOf(d Decision) Outcome {
	outcome := Outcome{Data: d.Data, Records: d.Records}
	for _, e := range d.Events {
		outcome.Events = append(outcome.Events, summarize(e))
	}
	return outcome
}

// summarize returns the event's code and subject.
func summarize(e event.Event) string {
	summary := string(e.Code)
	for _, subject := range []string{e.DB, e.Keeper, e.Proxy} {
		if subject != "" {
			summary += " " + subject
		}
	}
	return summary
}
