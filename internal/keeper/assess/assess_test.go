package assess

import (
	"testing"
	"time"

	"stolon/internal/keeper/reconcile"
	"stolon/internal/keeper/state"
)

func TestAssess(t *testing.T) {
	type edit = func(*Input)
	timesOut := func(in *Input) { in.Observed.Queried, in.Observed.SampleTimedOut = false, true }
	stopped := func(in *Input) { in.Observed.Queried, in.Observed.Running = false, false }
	stale := func(in *Input) { in.Now = in.Now.Add(time.Minute) }
	commitsAdvance := func(in *Input) { in.OnlySlow = true }
	stopping := func(in *Input) { in.Stopping = true }
	paused := func(in *Input) { in.PauseID = "1" }
	pauseJustEnded := func(in *Input) { in.State.AckedPauseID = "1" }
	reset := func(in *Input) { in.Stored.WALReset = state.WALReset{DB: "db1", Position: 100} }
	abandoned := func(in *Input) { in.State.StartFailures.Abandoned = true }
	starts := func(f reconcile.StartFailures) edit { return func(in *Input) { in.State.StartFailures = f } }

	for name, tt := range map[string]struct {
		edits []edit
		want  State
		late  bool
	}{
		"it answers":                       {nil, Sampled, false},
		"its sample is old":                {[]edit{stale}, Down, true},
		"its samples time out":             {[]edit{timesOut}, Down, true},
		"but its commits advance":          {[]edit{timesOut, commitsAdvance}, Slow, true},
		"they did until the keeper ended":  {[]edit{timesOut, commitsAdvance, stopping}, Down, false},
		"they did until it stopped":        {[]edit{stopped, commitsAdvance}, Down, false},
		"one start has failed":             {[]edit{stopped, starts(reconcile.StartFailures{Count: 1})}, Down, false},
		"two starts have failed":           {[]edit{stopped, starts(reconcile.StartFailures{Count: 2})}, Broken, false},
		"no start could succeed":           {[]edit{stopped, abandoned}, Broken, false},
		"its WAL was reset":                {[]edit{stopped, reset}, Broken, false},
		"it runs after that":               {[]edit{reset}, Broken, false},
		"it runs after that, in a pause":   {[]edit{reset, paused}, Down, false},
		"it was last inspected in a pause": {[]edit{reset, pauseJustEnded}, Down, false},
	} {
		in := Input{SleepInterval: 5 * time.Second}
		in.Stored.DB.UID = "db1"
		in.Observed.DBUID = "db1"
		in.Observed.Running = true
		in.Observed.Queried = true
		for _, apply := range tt.edits {
			apply(&in)
		}
		if got := Assess(in); got.State != tt.want || got.SamplesLate != tt.late {
			t.Errorf("%s: got %+v, want the state %d and SamplesLate %t", name, got, tt.want, tt.late)
		}
	}
}
