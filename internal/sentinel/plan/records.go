package plan

import (
	"encoding/json"
	"strings"

	"stolon/internal/cluster"
)

// AddRecord adds a value below ext/ to the view. It ignores unreadable values. The view's Data
// must be set already.
func (v *View) AddRecord(name string, value []byte) {
	switch {
	case name == ExtElection:
		v.Election = decoded[ElectionRecord](value)
	case name == ExtLastRoute:
		v.LastRoute = decoded[LastRoute](value)
	case name == cluster.ExtReplayed:
		if r := decoded[cluster.ReplayedRecord](value); r != nil && r.ClusterUID == v.Data.Cluster.UID {
			v.Replayed = *r
		}
	case name == cluster.ExtNewFields:
		v.NewFields = decoded[cluster.NewFields](value)
	case name == cluster.ExtInit:
		v.Init = decoded[cluster.InitRecord](value)
	case name == cluster.ExtSwitchoverRequest:
		if r := decoded[cluster.SwitchoverRequest](value); r != nil && r.ID != "" {
			v.Request = r
		}
	case name == cluster.ExtSwitchover:
		if r := decoded[cluster.Switchover](value); r != nil && r.ID != "" {
			v.Switchover = r
		}
	case name == cluster.ExtPlanned:
		v.Planned = decoded[cluster.PlannedSwitchover](value)
	case name == cluster.ExtScheduled:
		if r := decoded[cluster.ScheduledSwitchover](value); r != nil && r.ClusterUID == v.Data.Cluster.UID {
			v.Scheduled = r
		}
	case name == cluster.ExtPause:
		if r := decoded[cluster.Pause](value); r != nil && r.ClusterUID == v.Data.Cluster.UID {
			v.Pause = r
		}
	case name == cluster.ExtReinitRequest:
		if r := decoded[cluster.ReinitRequest](value); r != nil && r.ClusterUID == v.Data.Cluster.UID {
			v.Reinit = r
		}
	case strings.HasPrefix(name, cluster.ExtForceResync):
		v.CopyAnew = append(v.CopyAnew, strings.TrimPrefix(name, cluster.ExtForceResync))
	case strings.HasPrefix(name, ExtForked):
		v.Forked = append(v.Forked, strings.TrimPrefix(name, ExtForked))
	case strings.HasPrefix(name, cluster.ExtWithdrawn):
		v.Withdrawn = append(v.Withdrawn, strings.TrimPrefix(name, cluster.ExtWithdrawn))
	}
}

// decoded returns the value, or nil if it isn't valid JSON of type T.
func decoded[T any](value []byte) *T {
	var r *T
	if json.Unmarshal(value, &r) != nil {
		return nil
	}
	return r
}

// write applies a decision's writes below ext/ to the view, as far as Next uses them.
func (v *View) write(ext []ExtWrite) {
	for _, w := range ext {
		value, err := json.Marshal(w.Value)
		if err != nil {
			panic("decide: encode: " + err.Error())
		}
		if w.Value != nil || !strings.Contains(w.Name, "/") {
			v.AddRecord(w.Name, value)
		}
	}
}
