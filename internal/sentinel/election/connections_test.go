package election

import (
	"testing"

	"stolon/internal/cluster"
)

func TestConnectionsCountOnlyAnswersToTheRequest(t *testing.T) {
	type tests = []cluster.ConnectionTests
	var legacy cluster.ConnectionTests
	able := cluster.ConnectionTests{"db": {Request: "now"}}
	failed := cluster.ConnectionTests{"db": {Request: "now", Error: "refused"}}
	wasAble := cluster.ConnectionTests{"db": {Request: "earlier"}}
	hadFailed := cluster.ConnectionTests{"db": {Request: "earlier", Error: "refused"}}

	for name, tt := range map[string]struct {
		required          int
		standbys, proxies tests
		decided, outage   bool
	}{
		"one of each suffices": {1, tests{failed, able, wasAble}, tests{failed, able, wasAble}, true, false},
		"too few standbys":     {2, tests{failed, able}, tests{able}, true, true},
		"asynchronous":         {0, tests{failed}, tests{able}, true, false},
		"no proxy connects":    {0, tests{able}, tests{failed, failed}, true, true},
		"no proxy exists":      {1, tests{able}, nil, true, false},
		"0.17 counts as able":  {1, tests{failed, legacy}, tests{failed, legacy}, true, false},
		"an earlier success":   {1, tests{wasAble}, tests{able}, false, false},
		"an earlier failure":   {1, tests{able}, tests{hadFailed}, false, false},
	} {
		c := Connections{required: tt.required}
		for _, results := range tt.standbys {
			c.standbys.add("keeper", results, "db", "now")
		}
		for _, results := range tt.proxies {
			c.proxies.add("proxy", results, "db", "now")
		}
		if c.Decided() != tt.decided || (c.Outage() != "") != tt.outage {
			t.Errorf("%s: got decided %t and outage %q, want %t and %t", name, c.Decided(), c.Outage(), tt.decided, tt.outage)
		}
	}
}
