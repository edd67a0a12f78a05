package kubecluster

import (
	"crypto/rand"
	"fmt"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"stolon/tests/lib/certs"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

const apiServerURL = "https://" + HostAddress + ":6443"

// kubeconfig takes the server's URL, its certificate file and a token.
const kubeconfig = `apiVersion: v1
kind: Config
current-context: test
contexts: [{name: test, context: {cluster: test, user: admin}}]
clusters: [{name: test, cluster: {server: %q, certificate-authority: %q}}]
users: [{name: admin, user: {token: %q}}]
`

// startControlPlane starts etcd, the API server, the controller manager and the scheduler. All
// components of Kubernetes share the administrator's token; pods are subject to RBAC.
func (c *Cluster) startControlPlane(t testing.TB) {
	token := rand.Text()
	serverCert := c.path("apiserver.crt") // self-signed, written by the API server
	_, serviceAccountKey := certs.New(t, c.dir, "unused-authority").Sign("service-accounts")
	servers.WriteFile(t, c.path("tokens.csv"), token+",admin,admin,system:masters\n")
	servers.WriteFile(t, c.path("kubeconfig"), fmt.Sprintf(kubeconfig, apiServerURL, serverCert, token))

	c.APIServer = c.startComponent(t, "kube-apiserver",
		"--etcd-servers="+servers.StartEtcd(t).Endpoint,
		"--advertise-address="+HostAddress,
		"--bind-address="+HostAddress,
		"--cert-dir="+c.dir,
		"--service-cluster-ip-range="+serviceCIDR,
		"--token-auth-file="+c.path("tokens.csv"),
		"--authorization-mode=RBAC",
		"--service-account-key-file="+serviceAccountKey,
		"--service-account-signing-key-file="+serviceAccountKey,
		"--service-account-issuer=https://kubernetes.default.svc",
		"--kubelet-preferred-address-types=InternalIP")
	c.api = newAPIClient(t, serverCert, token)
	c.AwaitAPIServer(t)

	common := []string{"--kubeconfig=" + c.path("kubeconfig"), "--leader-elect=false", "--secure-port=0"}
	c.startComponent(t, "kube-scheduler", common...)
	c.startComponent(t, "kube-controller-manager", append(common,
		"--root-ca-file="+serverCert,
		"--service-account-private-key-file="+serviceAccountKey,
		// All controllers share one client, so its default limit would throttle them.
		"--kube-api-qps=200",
		"--kube-api-burst=400")...)
}

func (c *Cluster) startComponent(t testing.TB, name string, flags ...string) *servers.Program {
	// Package servers restricts its processes to one thread by default.
	args := []string{"env", fmt.Sprint("GOMAXPROCS=", runtime.NumCPU()), filepath.Join(c.bin, name)}
	return servers.StartProgram(t, filepath.Join(c.logs, name+".log"), append(args, flags...)...)
}

// AwaitAPIServer waits until the API server is ready.
func (c *Cluster) AwaitAPIServer(t testing.TB) {
	t.Helper()
	harness.Await(t, Timeout, "the API server is ready", func() (string, bool) {
		err := c.Get("/readyz", nil)
		return fmt.Sprint(err), err == nil
	})
}

const storageClass = `apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: local
  annotations: {storageclass.kubernetes.io/is-default-class: "true"}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
`

// localVolume takes a name, a directory and a node.
const localVolume = `---
apiVersion: v1
kind: PersistentVolume
metadata: {name: %s}
spec:
  storageClassName: local
  capacity: {storage: 1Ti}
  accessModes: [ReadWriteOnce]
  local: {path: %s}
  nodeAffinity:
    required:
      nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [%s]}]}]
`

// volumesPerNode limits the claims over the cluster's lifetime, because no volume is recycled.
const volumesPerNode = 32

func (c *Cluster) createVolumes(t testing.TB) {
	var manifests strings.Builder
	manifests.WriteString(storageClass)
	for _, n := range c.Nodes {
		mkdir := []string{"mkdir", "-p"}
		for i := range volumesPerNode {
			name := fmt.Sprintf("%s-%d", n.Name, i)
			dir := "/var/lib/volumes/" + name
			mkdir = append(mkdir, dir)
			fmt.Fprintf(&manifests, localVolume, name, dir, n.Name)
		}
		n.Run(t, mkdir...)
	}
	RunWithInput(t, manifests.String(), "kubectl", "create", "--validate=false", "-f", "-")
}
