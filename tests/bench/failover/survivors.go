package main

import (
	"stolon/tests/harness"
)

// survivors counts what faults did to the standbys (doc/protocol.md K17).
type survivors struct {
	fetches  int // faults after which the elected standby fetched WAL from another one
	replaced int // standbys that were rewound or copied

	// The standbys before the current fault.
	dbs   map[*harness.Keeper]string
	marks map[*harness.Keeper]int // in their logs
}

func (s *survivors) beforeFault(c *harness.Cluster) {
	s.dbs = map[*harness.Keeper]string{}
	s.marks = map[*harness.Keeper]int{}
	_, standbys := c.Roles()
	for _, k := range standbys {
		s.dbs[k] = c.DB(k).UID
		s.marks[k] = k.Mark()
	}
}

// afterFault counts the outcome once the cluster has recovered, and returns it as the end of a
// line. A standby is only rewound or copied as a new DB.
func (s *survivors) afterFault(c *harness.Cluster) (outcome string) {
	for k, db := range s.dbs {
		if k.Logged(s.marks[k], "fetching WAL from a standby that is ahead") {
			s.fetches++
			outcome += "; " + k.UID + " fetched WAL"
		}
		if c.DB(k).UID != db {
			s.replaced++
			outcome += "; " + k.UID + " was rewound or copied"
		}
	}
	return outcome
}
