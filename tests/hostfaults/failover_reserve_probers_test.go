//go:build integration

package hostfaults

import (
	"slices"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/store"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/network"
)

// In an idle cluster, the reserve probers probe only in doubt, and then decide whether the master stays (protocol.md
// F1).
func TestAllProxiesProbeOnlyInDoubt(t *testing.T) {
	t.Parallel()
	const proxies = cluster.RegularProbers + 2
	spec := harness.FastSpec(nil)
	c, net := start(t, harness.Options{Keepers: 2, Proxies: proxies, Spec: spec})
	master, _ := c.Roles()
	s := &site{Cluster: c, t: t, net: net}
	awaitProbes := func(what string, admitted, failed int) {
		t.Helper()
		s.awaitState(what, func(st *store.State) bool {
			results := map[cluster.ProbeResult]int{}
			for _, uid := range st.Data.Proxy.Spec.EnabledProxies {
				results[st.Proxies[uid].Probe.Result]++
			}
			return results[cluster.ProbeAdmitted] == admitted && results[cluster.ProbeFailed] == failed &&
				results[""] == proxies-admitted-failed
		})
	}
	hostOf := func(uid string) *network.Host {
		return net.Host(c.Proxies[slices.IndexFunc(c.Proxies, func(p *harness.Proxy) bool { return p.UID() == uid })].Name)
	}
	awaitProbes("only the regular probers probe", cluster.RegularProbers, 0)

	s.partition(master.UID, "store")
	awaitProbes("all proxies probe while the master's keeper is silent", proxies, 0)
	net.Heal()
	awaitProbes("the doubt has ended", cluster.RegularProbers, 0)

	enabled := c.Data().Proxy.Spec.EnabledProxies
	for _, uid := range enabled[:proxies-1] {
		net.Host(master.UID).DropFrom(hostOf(uid), master.Port)
	}
	awaitProbes("only a reserve prober reaches the master", 1, proxies-1)
	harness.WantSameMaster(t, c, c.Data().Cluster.Spec.Settings().FailInterval.Duration)

	net.Host(master.UID).DropFrom(hostOf(enabled[proxies-1]), master.Port)
	c.AwaitNewMaster(waitTimeout, master)
	awaitProbes("only the regular probers probe the new master", cluster.RegularProbers, 0)
}
