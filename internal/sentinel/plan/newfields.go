package plan

import (
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// keepNewFields restores the fields of the cluster spec that a program of 0.17 has removed from
// the cluster data, and records the present ones.
func (p *pass) keepNewFields() {
	if restored := p.cd.Cluster.RestoreNewFields(p.NewFields); len(restored) > 0 {
		p.addEvent(event.SpecFieldsRestored, event.Event{Why: "a program of 0.17 had left them out: " + strings.Join(restored, ", ")})
	}
	next := p.cd.Cluster.NewFields()
	if kept := p.NewFields; kept != nil && kept.ClusterUID == next.ClusterUID {
		for name, value := range kept.Fields {
			if _, ok := next.Fields[name]; !ok {
				next.Fields[name] = value // it can't be restored now
			}
		}
	}
	if len(next.Fields) > 0 && !equalJSON(&next, p.NewFields) {
		p.out.Ext = append(p.out.Ext, ExtWrite{Name: cluster.ExtNewFields, Value: next})
	}
}
