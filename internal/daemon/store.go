package daemon

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"go.uber.org/zap"

	"stolon/internal/store/kv"
	"stolon/internal/store/kv/consul"
	"stolon/internal/store/kv/etcd"
	"stolon/internal/store/kv/kubernetes"
)

// defaultStoreTimeout is the request timeout where none is given, as in 0.17.
const defaultStoreTimeout = 5 * time.Second

// StoreConfig has the values of the --store-* flags.
type StoreConfig struct {
	Backend       string        // --store-backend
	Endpoints     string        // --store-endpoints, comma separated; "" is the backend's default
	Timeout       time.Duration // --store-timeout, of one request; 0 is defaultStoreTimeout
	CertFile      string        // --store-cert-file
	KeyFile       string        // --store-key
	CAFile        string        // --store-ca-file; "" is the system's roots
	SkipTLSVerify bool          // --store-skip-tls-verify
	TokenFile     string        // --store-token-file, for Consul
	Username      string        // --store-username, for etcd
	Password      kv.Password   // --store-password-file or the environment

	// Only for Kubernetes.
	ResourceKind     string // --kube-resource-kind
	NoPodAnnotations bool   // --kube-no-pod-annotations
	Kubeconfig       string // --kubeconfig
	KubeContext      string // --kube-context
	Namespace        string // --kube-namespace
	ClusterName      string // --cluster-name
	Component        string // "keeper", "sentinel" or "proxy"; "" for other programs
	Pod              string // $POD_NAME
	Log              *zap.Logger
}

func (c StoreConfig) kubernetesAccess() kubernetes.Access {
	return kubernetes.Access{Kubeconfig: c.Kubeconfig, Context: c.KubeContext, Namespace: c.Namespace}
}

// EtcdEndpoints returns the URLs of --store-endpoints, or nil if they are invalid or the store is not etcd.
func (c StoreConfig) EtcdEndpoints() []string {
	if c.Backend != "etcdv3" {
		return nil
	}
	endpoints, _, _ := kv.ParseEndpoints(cmp.Or(c.Endpoints, etcd.DefaultEndpoints))
	return endpoints
}

// Check validates the combination of flags without opening anything.
func (c StoreConfig) Check() error {
	switch c.Backend {
	case "":
		return errors.New("store backend type required (--store-backend etcdv3, consul or kubernetes)")
	case "etcdv3":
		if c.TokenFile != "" {
			return errors.New("--store-token-file is Consul's; --store-backend etcdv3 has no token")
		}
		return c.Password.Check(c.Username)
	case "consul":
		if c.Username != "" || c.Password.Given() {
			return errors.New("--store-username and --store-password-file are etcd's; " +
				"Consul has tokens (--store-token-file)")
		}
		return nil
	case "etcd", "etcdv2":
		return fmt.Errorf("store backend %q is not supported, because etcd has removed its v2 API. "+
			"Don't change the flag for one process at a time, which can give the cluster two masters. "+
			"Stop all processes, move the cluster data as doc/getting-started/upgrade_legacy.md#the-etcd-v2-api "+
			"describes, and only then use --store-backend etcdv3", c.Backend)
	case "kubernetes":
		return c.checkKubernetes()
	}
	//nolint:staticcheck // the message is 0.17's
	return fmt.Errorf("Unknown store backend: %q (--store-backend); use etcdv3, consul or kubernetes", c.Backend)
}

func (c StoreConfig) checkKubernetes() error {
	switch {
	case c.ResourceKind == "":
		return errors.New("unspecified kubernetes resource kind; use --kube-resource-kind configmap")
	case c.ResourceKind != "configmap":
		return fmt.Errorf("wrong kubernetes resource kind: %q; use --kube-resource-kind configmap", c.ResourceKind)
	case c.TokenFile != "" || c.Username != "" || c.Password.Given():
		return errors.New("--store-token-file, --store-username and --store-password-file don't apply to Kubernetes; " +
			"its credentials are those of the kubeconfig or the service account")
	}
	return nil
}

// OpenBackend opens the store. It sends no request, so an unreachable store is no error. Each error names the flag at
// fault.
func OpenBackend(c StoreConfig) (kv.Backend, error) {
	if err := c.Check(); err != nil {
		return nil, err
	}

	var b kv.Backend
	var err error
	timeout := cmp.Or(c.Timeout, defaultStoreTimeout)
	tls := kv.TLS{CertFile: c.CertFile, KeyFile: c.KeyFile, CAFile: c.CAFile, SkipVerify: c.SkipTLSVerify}
	switch c.Backend {
	case "etcdv3":
		b, err = etcd.Open(etcd.Config{
			Endpoints: c.Endpoints, Timeout: timeout, TLS: tls, User: c.Username, Password: c.Password,
		})
	case "consul":
		b, err = consul.Open(consul.Config{Endpoint: c.Endpoints, Timeout: timeout, TLS: tls, TokenFile: c.TokenFile})
	case "kubernetes":
		b, err = kubernetes.Open(kubernetes.Config{
			Access: c.kubernetesAccess(), Cluster: c.ClusterName, Component: c.Component, Pod: c.Pod,
			NoPodAnnotations: c.NoPodAnnotations, Timeout: timeout, Log: c.Log,
		})
		if err != nil {
			return nil, fmt.Errorf("cannot create kubernetes store: %w", err)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("cannot create kv store: %w", err)
	}
	return b, nil
}

// Prefix returns the key prefix for the value of --store-prefix. Consul's keys never start with a slash, and Kubernetes
// has namespaces instead.
func (c StoreConfig) Prefix(prefix string) string {
	switch c.Backend {
	case "consul":
		return strings.TrimLeft(prefix, "/")
	case "kubernetes":
		return ""
	}
	return prefix
}
