package consul

import (
	"context"
	"strings"

	"github.com/hashicorp/consul/api"

	"stolon/internal/store/kv"
)

// alive is the status of a member that the others hear of (serf's StatusAlive).
const alive = 1

// Examine implements kv.Examiner, by what the agent knows of the servers. With a token
// that may not read the nodes there are none.
func (b *Backend) Examine(ctx context.Context) ([]kv.Member, error) {
	var members []*api.AgentMember
	_, err := b.requestWithRetries(ctx, "list the members", func(ctx context.Context) (err error) {
		_, err = b.client.Raw().Query("/v1/agent/members", &members, (&api.QueryOptions{}).WithContext(ctx))
		return err
	})
	if err != nil {
		return nil, err
	}
	var out []kv.Member
	for _, m := range members {
		if m.Tags["role"] != "consul" {
			continue // a client
		}
		version, _, _ := strings.Cut(m.Tags["build"], ":")
		server := kv.Member{Name: m.Name, Version: version, Learner: m.Tags["nonvoter"] != ""}
		if m.Status != alive {
			server.Silence = "the other members don't hear of it"
		}
		out = append(out, server)
	}
	return out, nil
}
