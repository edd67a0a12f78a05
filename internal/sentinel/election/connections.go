package election

import (
	"fmt"
	"slices"
	"strings"

	"stolon/internal/cluster"
)

// Connections says which processes could connect to a member if it became the master.
//
// Existing connections outlast a changed password, an expired certificate and a new firewall rule, so they prove
// nothing about the next master. Keepers and proxies therefore test new connections, and publish the results
// (protocol.md W7).
type Connections struct {
	// standbys counts the keepers whose standbys could confirm the member's commits, and bystanders the other keepers.
	standbys, bystanders tally
	proxies              tally
	// required is the number of standbys that the member's commits would need.
	required int
	// awaitsMaster is true while a login at the master has no result. The master may hang, so Decided disregards it.
	awaitsMaster bool
}

// tally counts the connection tests of one kind of process.
type tally struct {
	able, unanswered int
	failures         []string
}

// add counts a process's test of the DB. Unless request is "", only a test for that request is an answer. A process
// without tests, such as one of 0.17, can't be asked, and counts as able to connect.
func (t *tally) add(process string, tests cluster.ConnectionTests, db, request string) {
	switch test := tests[db]; {
	case tests != nil && !answers(test, request):
		t.unanswered++
	case test.Error != "":
		t.failures = append(t.failures, process+": "+test.Error)
	default:
		t.able++
	}
}

// answers reports whether the test was made for the request. Any test answers the request "".
func answers(test cluster.ConnectionTest, request string) bool {
	return request == "" || test.Request == request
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

// connections counts the tests of the target by the proxies, and by those of the members that would follow it.
func (c *Cluster) connections(target *Member, members []*Member, request string) Connections {
	var result Connections
	if c.Settings.Synchronous() {
		result.required = int(c.Settings.MinSynchronousStandbys)
	}

	for _, m := range members {
		// The master's own failure may be the reason for the switchover, and it follows the target nevertheless.
		hasFailed := m.State == Failed || m.State == Invalid || !m.Liveness.IsLive()
		wouldFollow := !m.Leaving && (m == c.Master || !hasFailed)
		if m.UID == target.UID || !wouldFollow {
			continue
		}

		login := c.decisiveLogin(m, target, request)
		result.awaitsMaster = result.awaitsMaster || login.awaitsMaster
		if m.CanBeSynchronous {
			result.standbys.add("keeper "+m.KeeperUID, login.tests, login.db, request)
		} else {
			result.bystanders.add("keeper "+m.KeeperUID, login.tests, login.db, request)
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

// A login names one of a keeper's tests: that of the DB db in tests.
type login struct {
	tests cluster.ConnectionTests
	db    string
	// awaitsMaster is true if this login at the target has succeeded, but a rejection at the master may yet overrule it.
	awaitsMaster bool
}

// decisiveLogin returns the test that shows whether the keeper of m could stream from the target.
//
// Normally that is its login at the target. But a standby may check no credentials before its promotion, or may have
// yet to replay a change of the replication role. So a successful login there counts only together with one at the
// master.
func (c *Cluster) decisiveLogin(m, target *Member, request string) login {
	atTarget := login{tests: m.Keeper.Info.Connections, db: target.UID}
	targetTest := atTarget.tests[atTarget.db]
	if !answers(targetTest, request) || targetTest.Error != "" {
		return atTarget
	}

	atMaster := login{tests: m.Keeper.Info.Connections, db: c.Master.UID}
	if m == c.Master && atMaster.tests != nil {
		// The master's keeper doesn't log in at its own instance. All keepers use the same role, so the target's login there
		// counts instead.
		atMaster.tests = target.Keeper.Info.Connections
	}
	masterTest := atMaster.tests[atMaster.db]
	isRejectedByMaster := answers(masterTest, request) && masterTest.Error != ""
	if targetTest.Unauthenticated || isRejectedByMaster {
		return atMaster
	}

	atTarget.awaitsMaster = atMaster.tests != nil && !answers(masterTest, request)
	return atTarget
}

// Decided reports whether no further answer can change the result of Outage from "" to a reason, or back.
func (c Connections) Decided() bool {
	proxiesDecided := c.proxies.able > 0 || c.proxies.unanswered == 0
	standbysDecided := c.standbys.able >= c.required || c.standbys.unanswered == 0
	return proxiesDecided && standbysDecided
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
			"writes would wait, because minSynchronousStandbys is %d, but the number of standbys that could "+
				"connect to the new master and confirm its commits is %d%s",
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

// excludesProxies reports whether there are proxies, and the tests of all have failed.
func (c Connections) excludesProxies() bool {
	return len(c.proxies.failures) > 0 && c.proxies.able+c.proxies.unanswered == 0
}

// isolated reports whether failed tests leave the member without a proxy, without any standby, or with too few.
func (c Connections) isolated() bool {
	lacksStandbys := len(c.standbys.failures) > 0 && c.standbys.able < max(1, c.required)
	return c.excludesProxies() || lacksStandbys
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
