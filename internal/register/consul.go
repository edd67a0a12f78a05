package register

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/consul/api"
)

// CheckInterval is how often Consul tries to connect to a service.
const CheckInterval = "10s"

// ConsulConfig says how to connect to an agent. Consul's library reads the token and other settings from its own
// environment variables, such as CONSUL_HTTP_TOKEN.
type ConsulConfig struct {
	Endpoint              string // one URL, of http or https
	CertFile, KeyFile, CA string
	SkipTLSVerify         bool
}

// client returns the configuration of Consul's library.
func (c ConsulConfig) client() (*api.Config, error) {
	if strings.Contains(c.Endpoint, ",") {
		return nil, fmt.Errorf("consul does not support multiple endpoints: %s; name one agent (--register-endpoints)",
			c.Endpoint)
	}
	u, err := url.Parse(c.Endpoint)
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
	if !isHTTP || u.Host == "" {
		return nil, fmt.Errorf("--register-endpoints %q is not a URL such as http://127.0.0.1:8500", c.Endpoint)
	}
	out := api.DefaultConfig()
	out.Scheme, out.Address = u.Scheme, u.Host
	if u.Scheme == "https" {
		out.TLSConfig.CertFile = c.CertFile
		out.TLSConfig.KeyFile = c.KeyFile
		out.TLSConfig.CAFile = c.CA
		out.TLSConfig.InsecureSkipVerify = c.SkipTLSVerify
	}
	return out, nil
}

// ConsulAgent implements Catalog with a Consul agent.
type ConsulAgent struct{ c *api.Client }

// NewConsulAgent validates the configuration. It opens no connection.
func NewConsulAgent(c ConsulConfig) (*ConsulAgent, error) {
	config, err := c.client()
	if err != nil {
		return nil, err
	}
	client, err := api.NewClient(config)
	if err != nil {
		return nil, fmt.Errorf("consul client: %w", err)
	}
	return &ConsulAgent{client}, nil
}

// Services lists the services with that name in the whole datacenter. The agent's own come from the agent, because the
// catalog silently omits the services of each node that the token may not read.
func (a *ConsulAgent) Services(ctx context.Context, name string) ([]Service, error) {
	q := (&api.QueryOptions{}).WithContext(ctx)
	own, err := a.c.Agent().ServicesWithFilterOpts("", q)
	if err != nil {
		return nil, err
	}
	var services []Service
	for _, id := range slices.Sorted(maps.Keys(own)) {
		if s := own[id]; s.Service == name {
			services = append(services, Service{ID: s.ID, Name: name, Address: s.Address, Port: s.Port, Tags: s.Tags})
		}
	}

	entries, _, err := a.c.Catalog().Service(name, "", q)
	if err != nil || len(entries) == 0 {
		return services, err
	}
	node, err := a.node(ctx)
	if err != nil {
		return nil, err
	}
	return append(services, foreignServices(entries, node)...), nil
}

// node returns the name of the agent's node.
func (a *ConsulAgent) node(ctx context.Context) (string, error) {
	var self struct{ Config struct{ NodeName string } }
	if _, err := a.c.Raw().Query("/v1/agent/self", &self, (&api.QueryOptions{}).WithContext(ctx)); err != nil {
		return "", fmt.Errorf("name of the agent: %w", err)
	}
	return self.Config.NodeName, nil
}

// foreignServices returns the entries of other nodes than this one.
func foreignServices(entries []*api.CatalogService, node string) []Service {
	var out []Service
	for _, e := range entries {
		if e != nil && e.Node != node {
			out = append(out, Service{
				ID: e.ServiceID, Name: e.ServiceName, Address: e.ServiceAddress, Port: e.ServicePort,
				Tags: e.ServiceTags, Foreign: true,
			})
		}
	}
	return out
}

// Register registers the service with a health check that opens a TCP connection to the service.
func (a *ConsulAgent) Register(ctx context.Context, s Service) error {
	return a.c.Agent().ServiceRegisterOpts(registration(s), api.ServiceRegisterOpts{}.WithContext(ctx))
}

func registration(s Service) *api.AgentServiceRegistration {
	return &api.AgentServiceRegistration{
		ID: s.ID, Name: s.Name, Address: s.Address, Port: s.Port, Tags: s.Tags,
		Check: &api.AgentServiceCheck{TCP: net.JoinHostPort(s.Address, strconv.Itoa(s.Port)), Interval: CheckInterval},
	}
}

// Deregister removes the service from the agent.
func (a *ConsulAgent) Deregister(ctx context.Context, id string) error {
	return a.c.Agent().ServiceDeregisterOpts(id, (&api.QueryOptions{}).WithContext(ctx))
}
