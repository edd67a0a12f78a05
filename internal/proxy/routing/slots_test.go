package routing

import (
	"testing"

	"stolon/internal/cluster"
)

func TestSessionsPerSource(t *testing.T) {
	const previous = 33
	type parameters = map[string]string
	for name, test := range map[string]struct {
		status cluster.DBStatus
		want   int
	}{
		"defaults":     {cluster.DBStatus{PGParameters: parameters{"work_mem": "4MB"}}, 92},
		"more slots":   {cluster.DBStatus{PGParameters: parameters{"max_connections": "500"}}, 492},
		"reserved":     {cluster.DBStatus{PGParameters: parameters{"reserved_connections": "10"}}, 82},
		"few slots":    {cluster.DBStatus{PGParameters: parameters{"max_connections": "19"}}, 0},
		"hexadecimal":  {cluster.DBStatus{PGParameters: parameters{"max_connections": "0x100"}}, 0},
		"not reported": {cluster.DBStatus{}, previous},
		"restart due":  {cluster.DBStatus{PGParameters: parameters{"max_connections": "50"}, RestartDue: true}, previous},
	} {
		cd := &cluster.ClusterData{
			Cluster: &cluster.Cluster{Status: cluster.ClusterStatus{Master: "m"}},
			DBs:     map[string]*cluster.DB{"m": {Status: test.status}, "s": {}},
		}
		if got := SessionsPerSource(cd, previous); got != test.want {
			t.Errorf("%s: SessionsPerSource() = %d, want %d", name, got, test.want)
		}
	}
}
