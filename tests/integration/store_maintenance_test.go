//go:build integration

package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"stolon/internal/daemon"
	"stolon/internal/register"
	"stolon/internal/store/kv"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// Other people maintain a shared etcd, and may replace a member by a learner.
func TestEtcdLearnerAmongTheEndpointsFailsNoRequest(t *testing.T) {
	t.Parallel()
	voter := servers.StartEtcd(t)
	learner := servers.StartEtcdLearner(t, func(peerURL string) string {
		added, err := rawEtcd(t, voter.Endpoint).MemberAddAsLearner(t.Context(), []string{peerURL})
		if err != nil {
			t.Fatal(err)
		}
		var voters []string
		for _, m := range added.Members {
			if !m.IsLearner {
				voters = append(voters, m.Name+"="+m.PeerURLs[0])
			}
		}
		return strings.Join(voters, ",")
	})
	if _, err := openOwn(t, learner.Endpoint, time.Second).Get(t.Context(), "k"); err == nil ||
		!strings.Contains(err.Error(), "learner") {
		t.Fatalf("a read from the learner alone returned %v, want an error that names the cause", err)
	}

	// Each request has a new client, because a client keeps the endpoint that has answered.
	open := func() kv.Backend { return openOwn(t, learner.Endpoint+","+voter.Endpoint, 5*time.Second) }
	if _, err := open().Commit(t.Context(), nil, []kv.Op{{Key: "k", Value: []byte("v")}}); err != nil {
		t.Errorf("write: %v", err)
	}
	if pair, err := open().Get(t.Context(), "k"); err != nil || pair == nil {
		t.Errorf("read: %v, %v", pair, err)
	}
	if _, err := open().Grant(t.Context(), time.Minute); err != nil {
		t.Errorf("grant: %v", err)
	}
}

func TestConsulServerThatHasLeftIsNoMember(t *testing.T) {
	t.Parallel()
	var places []servers.Place
	for i := range 3 {
		place := servers.Here
		place.Address = fmt.Sprint("127.0.0.", i+1)
		places = append(places, place)
	}
	consuls := servers.StartConsulClusterAt(t, places)
	b := closing(t, openConsul(t, daemon.StoreConfig{Endpoints: consuls[0].Endpoint}))
	awaitHealthyMembers := func(want int) {
		t.Helper()
		harness.Await(t, 2*waitTimeout, fmt.Sprint(want, " healthy members, and no others"), func() (string, bool) {
			members, err := b.(kv.MemberLister).Members(t.Context(), false)
			healthy := err == nil && len(members) == want
			for _, m := range members {
				healthy = healthy && m.Error == ""
			}
			return fmt.Sprint(members, err), healthy
		})
	}

	awaitHealthyMembers(3)
	if err := rawConsul(t, consuls[2], "").Agent().Leave(); err != nil {
		t.Fatal(err)
	}
	awaitHealthyMembers(2)
}

// The catalog has no entries for a token that may not read nodes.
func TestConsulServicesAreListedWithoutPermissionForNodes(t *testing.T) {
	const root = "c9a1d2ab-1111-4222-8333-444455556666"
	consul := servers.StartConsul(t, map[string]any{"acl": map[string]any{
		"enabled": true, "default_policy": "deny", "tokens": map[string]any{"master": root, "agent": root},
	}})
	acl := rawConsul(t, consul, root).ACL()
	harness.Await(t, waitTimeout, "Consul accepts a policy", func() (string, bool) {
		_, _, err := acl.PolicyCreate(&api.ACLPolicy{Name: "p", Rules: `service "main" { policy = "write" }`}, nil)
		return fmt.Sprint(err), err == nil
	})
	token, _, err := acl.TokenCreate(&api.ACLToken{Policies: []*api.ACLTokenPolicyLink{{Name: "p"}}}, nil)
	if err != nil {
		t.Fatal(err)
	}

	t.Setenv("CONSUL_HTTP_TOKEN", token.SecretID)
	agent, err := register.NewConsulAgent(register.ConsulConfig{Endpoint: consul.Endpoint})
	if err != nil {
		t.Fatal(err)
	}
	standby := register.Service{
		ID: "db", Name: "main", Address: "127.0.0.1", Port: servers.Port(t), Tags: []string{"slave"},
	}
	if err := agent.Register(t.Context(), standby); err != nil {
		t.Fatal(err)
	}
	if got, err := agent.Services(t.Context(), "main"); err != nil || len(got) != 1 || !got[0].Equal(standby) {
		t.Errorf("got the services %+v, %v, want %+v", got, err, standby)
	}
}
