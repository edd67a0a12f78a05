package consul

import (
	"context"
	"strings"

	"github.com/hashicorp/consul/api"

	"stolon/internal/store/kv"
)

// The states of a member, as in serf's MemberStatus.
const (
	alive = 1
	left  = 3 // it no longer votes, but stays in the list for a day
)

// Members implements kv.MemberLister with the agent's view of the servers. The list is empty if the token may not read
// nodes.
func (b *Backend) Members(ctx context.Context, _ bool) ([]kv.Member, error) {
	members, _, err := request(ctx, b, kv.Read, "list the members", func(ctx context.Context) ([]*api.AgentMember, error) {
		var members []*api.AgentMember
		_, err := b.client.Raw().Query("/v1/agent/members", &members, (&api.QueryOptions{}).WithContext(ctx))
		return members, err
	})
	if err != nil {
		return nil, err
	}

	var out []kv.Member
	for _, m := range members {
		if isServer := m.Tags["role"] == "consul"; !isServer || m.Status == left {
			continue
		}
		version, _, _ := strings.Cut(m.Tags["build"], ":")
		server := kv.Member{Name: m.Name, Version: version, Learner: m.Tags["nonvoter"] != ""}
		if m.Status != alive {
			server.Error = "the other members can't reach it"
		}
		out = append(out, server)
	}
	return out, nil
}
