package sentinel

import (
	"stolon/internal/cluster"
	"stolon/internal/sentinel/plan"
	"stolon/internal/store"
)

// View returns the input of decide from a read of the store that contains cluster data.
func View(st *store.State) plan.View {
	v := plan.View{Newest: st.Newest, Data: st.Data, Keepers: st.Keepers, Proxies: st.Proxies}
	for _, name := range cluster.SortedKeys(st.Ext) {
		v.AddRecord(name, st.Ext[name].Value)
	}
	addOperations(&v, st.Operations())
	return v
}
