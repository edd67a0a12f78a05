package harness

import (
	"stolon/tests/lib/servers"
)

// Namespace is the cluster's namespace if its store is Kubernetes.
const Namespace = "stolon"

// kubeconfig returns a kubeconfig file for the cluster's API server, through the relay unless that is
// nil.
func (c *Cluster) kubeconfig(by *servers.Relay) string {
	endpoint := c.Server.Endpoint
	if by != nil {
		endpoint = by.Endpoint
	}
	return c.Server.Kubeconfig(endpoint, Namespace, servers.StolonUser)
}

// createPod gives a daemon a pod and its environment, if the store is Kubernetes.
func (c *Cluster) createPod(p *Process, component string) {
	if c.Server.Backend != servers.Kubernetes {
		return
	}
	c.Server.CreatePod(Namespace, p.Name, component, c.Name)
	p.env = func() []string { return []string{"POD_NAME=" + p.Name, "KUBECONFIG=" + c.kubeconfig(p.Relay)} }
}
