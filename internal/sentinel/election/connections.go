package election

import (
	"fmt"
	"slices"
	"strings"

	"stolon/internal/cluster"
)

// Connections says which processes could connect to a member if it became the master (protocol.md W7).
type Connections struct {
	standbys, proxies tally
	// required is the number of standbys that the member's commits would need.
	required int
	// bystanders are the standbys that can't confirm commits in any case.
	bystanders tally
	// awaitsMaster is true while a login at the master has no result. The master may hang, so Decided disregards it.
	awaitsMaster bool
}

// tally counts the connection tests of one kind of process.
type tally struct {
	able, unanswered int
	failures         []string
}

// add counts a process's test of the DB. Unless request is "", only a test for that request is an answer.
func (t *tally) add(process string, tests cluster.ConnectionTests, db, request string) {
	switch test := tests[db]; {
	case tests != nil && request != "" && test.Request != request:
		t.unanswered++
	case test.Error != "":
		t.failures = append(t.failures, process+": "+test.Error)
	default:
		t.able++
	}
}

// SwitchoverConnections returns the connections to the target of a switchover, after which the master is one of its
// standbys. request is the ID of a cluster.ConnectionRequest, or "" for the latest tests.
func (c *Cluster) SwitchoverConnections(target *Member, request string) Connections {
	return c.connections(target, c.Members, request)
}

// FailoverConnections returns the latest connections to the successor of a master that doesn't return.
func (c *Cluster) FailoverConnections(successor *Member) Connections {
	return c.connections(successor, c.Select(func(m *Member) bool { return m != c.Master }), "")
}

func (c *Cluster) connections(target *Member, members []*Member, request string) Connections {
	var result Connections
	if c.Settings.Synchronous() {
		result.required = int(c.Settings.MinSynchronousStandbys)
	}

	isAnswer := func(test cluster.ConnectionTest) bool { return request == "" || test.Request == request }
	for _, m := range members {
		hasFailed := m != c.Master && (m.State == Failed || m.State == Invalid || !m.Liveness.IsLive())
		if m.UID == target.UID || hasFailed || m.Leaving {
			continue
		}

		tests, db := m.Keeper.Info.Connections, target.UID
		masterTests := tests
		if m == c.Master && tests != nil { // it doesn't log in at itself, and all keepers use the same role
			masterTests = target.Keeper.Info.Connections
		}
		// The master checks the credentials too, because the target may have yet to replay a change of the role.
		switch atTarget, atMaster := tests[db], masterTests[c.Master.UID]; {
		case !isAnswer(atTarget) || atTarget.Error != "":
		case atTarget.Unauthenticated, isAnswer(atMaster) && atMaster.Error != "":
			tests, db = masterTests, c.Master.UID
		case masterTests != nil && !isAnswer(atMaster):
			result.awaitsMaster = true
		}

		if m.CanBeSynchronous {
			result.standbys.add("keeper "+m.KeeperUID, tests, db, request)
		} else {
			result.bystanders.add("keeper "+m.KeeperUID, tests, db, request)
		}
	}

	for uid, p := range c.Detector.State.Proxies {
		if c.Detector.ProxyIsLive(uid) {
			result.proxies.add("proxy "+uid, p.Info.Connections, target.UID, request)
		}
	}
	slices.Sort(result.proxies.failures)
	return result
}

// Decided reports whether no further answer can change the result of Outage from "" to a reason, or back.
func (c Connections) Decided() bool {
	proxiesDecided := c.proxies.able > 0 || c.proxies.unanswered == 0
	return proxiesDecided && (c.standbys.able >= c.required || c.standbys.unanswered == 0)
}

// Complete reports whether the result is decided, and every keeper has answered.
func (c Connections) Complete() bool {
	return c.Decided() && c.standbys.unanswered+c.bystanders.unanswered == 0 && !c.awaitsMaster
}

// Outage says why the member could not serve clients as the master, or returns "". A process that has not answered
// counts as able to connect.
func (c Connections) Outage() string {
	var reasons []string
	if c.excludesProxies() {
		reasons = append(reasons, "no proxy can connect to it"+quoteFailures(c.proxies.failures))
	}
	if possible := c.standbys.able + c.standbys.unanswered; possible < c.required {
		reasons = append(reasons, fmt.Sprintf(
			"writes would wait, because minSynchronousStandbys is %d, and %d of the standbys can connect to it%s",
			c.required, possible, quoteFailures(c.standbys.failures)))
	}
	return strings.Join(reasons, ", and ")
}

// Warning is like Outage, but also describes the failures despite which clients would be served.
func (c Connections) Warning() string {
	failures := slices.Concat(c.standbys.failures, c.bystanders.failures, c.proxies.failures)
	if outage := c.Outage(); outage != "" || len(failures) == 0 {
		return outage
	}
	return "not every process can connect to it" + quoteFailures(failures)
}

func (c Connections) excludesProxies() bool {
	return len(c.proxies.failures) > 0 && c.proxies.able+c.proxies.unanswered == 0
}

// isolated reports whether failed tests leave the member without a proxy, without any standby, or with too few.
func (c Connections) isolated() bool {
	return c.excludesProxies() || (len(c.standbys.failures) > 0 && c.standbys.able < max(1, c.required))
}

// quoteFailures returns the first failures in parentheses, or "" if there are none.
func quoteFailures(failures []string) string {
	const most = 3
	if len(failures) == 0 {
		return ""
	}
	return " (" + strings.Join(failures[:min(len(failures), most)], "; ") + ")"
}

// FailsToConnectTo reports whether the latest login of the member's keeper at the other member has failed.
func (m *Member) FailsToConnectTo(other *Member) bool {
	return m.Keeper.Info.Connections[other.UID].Error != ""
}
