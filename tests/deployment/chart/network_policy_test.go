//go:build integration

package chart

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

type labels = map[string]string

type selector struct {
	MatchLabels labels `yaml:"matchLabels"`
}

func (s selector) matches(pod labels) bool {
	for name, value := range s.MatchLabels {
		if pod[name] != value {
			return false
		}
	}
	return true
}

type policyPeer struct {
	PodSelector selector `yaml:"podSelector"`
}

type policyPort struct {
	Protocol string
	Port     int
	EndPort  int `yaml:"endPort"`
}

// networkPolicy has the fields of a NetworkPolicy that concern pods of one namespace.
type networkPolicy struct {
	Kind string
	Spec struct {
		PodSelector selector `yaml:"podSelector"`
		Ingress     []struct {
			From  []policyPeer
			Ports []policyPort
		}
	}
}

// admits evaluates the policies for a TCP connection, as "Network Policies" in the manual of Kubernetes specifies.
func admits(policies []networkPolicy, from, to labels, port int) bool {
	hasPeer := func(p policyPeer) bool { return p.PodSelector.matches(from) }
	hasPort := func(p policyPort) bool {
		return p.Protocol == "" && p.Port <= port && port <= cmp.Or(p.EndPort, p.Port)
	}

	isIsolated := false
	for _, policy := range policies {
		if !policy.Spec.PodSelector.matches(to) {
			continue
		}
		isIsolated = true
		for _, rule := range policy.Spec.Ingress {
			if (len(rule.From) == 0 || slices.ContainsFunc(rule.From, hasPeer)) && slices.ContainsFunc(rule.Ports, hasPort) {
				return true
			}
		}
	}
	return !isIsolated
}

func renderPolicies(t *testing.T, values string) (policies []networkPolicy) {
	t.Helper()
	out, err := helm(t, withValues(values, "template", "db", chart)...)
	if err != nil {
		t.Fatalf("helm template: %v\n%s", err, out)
	}
	for document := range strings.SplitSeq(out, "\n---\n") {
		var policy networkPolicy
		if err := yaml.Unmarshal([]byte(document), &policy); err != nil {
			t.Fatal(err)
		}
		if policy.Kind == "NetworkPolicy" {
			policies = append(policies, policy)
		}
	}
	return policies
}

func TestNetworkPolicyKeepsOtherPodsAwayFromTheKeepers(t *testing.T) {
	keeper := labels{"stolon-cluster": "db", "component": "stolon-keeper"}
	proxy := labels{"stolon-cluster": "db", "component": "stolon-proxy"}
	app := labels{"app": "shop"}
	const direct = "networkPolicy.directClients[0].podSelector.matchLabels.app=shop"

	for _, tt := range []struct {
		values string
		// want lists the ports of a keeper that app reaches, and wantOfProxy those of a proxy.
		want, wantOfProxy []int
	}{
		{"", []int{8080, 9187}, []int{5432, 5433, 8080}},
		{direct, []int{5432, 8080, 9187}, []int{5432, 5433, 8080}},
		{"networkPolicy.enabled=true", nil, []int{5432, 5433}},
		{"networkPolicy.enabled=true " + direct, []int{5432}, []int{5432, 5433}},
		{"networkPolicy.enabled=false " + direct, []int{5432, 5490, 8080, 9187}, []int{5432, 5433, 8080}},
	} {
		policies := renderPolicies(t, tt.values)
		reached := func(from, to labels, ports ...int) []int {
			return slices.DeleteFunc(ports, func(port int) bool { return !admits(policies, from, to, port) })
		}
		if got := reached(app, keeper, 5432, 5490, 8080, 9187); !slices.Equal(got, tt.want) {
			t.Errorf("%q: another pod reaches the ports %v of a keeper, want %v", tt.values, got, tt.want)
		}
		if got := reached(app, proxy, 5432, 5433, 8080); !slices.Equal(got, tt.wantOfProxy) {
			t.Errorf("%q: another pod reaches the ports %v of a proxy, want %v", tt.values, got, tt.wantOfProxy)
		}
		for _, member := range []labels{keeper, proxy} {
			if got := reached(member, keeper, 5432, 5490); len(got) != 2 {
				t.Errorf("%q: %v reaches only the ports %v of a keeper", tt.values, member, got)
			}
		}
	}
}

func TestDirectClientsSetTheirField(t *testing.T) {
	const direct = "networkPolicy.directClients[0].podSelector.matchLabels.app=shop"
	for values, want := range map[string]bool{
		"":     false,
		direct: true,
		direct + " clusterSpec.directClients=false":          false,
		direct + " clusterSpec.synchronousReplication=false": false,
	} {
		out, err := helm(t, withValues(values, "template", "db", chart)...)
		if got := strings.Contains(out, `"directClients": true`); err != nil || got != want {
			t.Errorf("%q: the spec has directClients: %t, want %t; error: %v", values, got, want, err)
		}
	}
}
