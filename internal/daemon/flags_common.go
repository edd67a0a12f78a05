package daemon

import (
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/pflag"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

// CommonFlags holds the flags that every program has.
type CommonFlags struct {
	StoreConfig
	StorePrefix    string
	MetricsAddress string
	LogLevel       string
}

// Add adds the flags that every program has.
func (c *CommonFlags) Add(fs *pflag.FlagSet) {
	fs.StringVar(&c.ClusterName, "cluster-name", "", "name of the cluster (required)")
	fs.StringVar(&c.Backend, "store-backend", "",
		"store that holds the cluster's state: etcdv3, consul or kubernetes (required)")
	fs.StringVar(&c.Endpoints, "store-endpoints", "",
		"comma-separated endpoints of the store, as host:port or URL, all http or all https; for Consul a single agent "+
			"(default http://127.0.0.1:2379, for Consul http://127.0.0.1:8500)")
	fs.DurationVar(&c.Timeout, "store-timeout", 5*time.Second, "how long one request to the store may take")
	fs.StringVar(&c.StorePrefix, "store-prefix", "stolon/cluster", "path in the store below which clusters live")
	fs.StringVar(&c.CertFile, "store-cert-file", "", "client certificate for the store, PEM; requires --store-key")
	fs.StringVar(&c.KeyFile, "store-key", "",
		"key of the client certificate for the store, PEM; requires --store-cert-file")
	fs.StringVar(&c.CAFile, "store-ca-file", "",
		"CA certificates to verify the store's certificate, PEM (default: those of the system)")
	fs.BoolVar(&c.SkipTLSVerify, "store-skip-tls-verify", false, "do not verify the store's certificate (insecure)")
	fs.StringVar(&c.TokenFile, "store-token-file", "",
		"file with the ACL token for Consul, read for each request (default: CONSUL_HTTP_TOKEN or "+
			"CONSUL_HTTP_TOKEN_FILE)")
	fs.StringVar(&c.Username, "store-username", "", "user name for etcd; requires a password")
	fs.Var((*secretFile)(&c.Password), "store-password-file",
		"file with the password of --store-username, read for each login; alternatively the environment variable of "+
			"this flag without _FILE can contain the password itself")
	fs.StringVar(&c.MetricsAddress, "metrics-listen-address", "",
		"host:port on which to serve Prometheus metrics and the daemon's health; empty for neither")
	fs.StringVar(&c.ResourceKind, "kube-resource-kind", "",
		"kind of the object that holds the cluster's state: configmap (required with --store-backend kubernetes)")
	fs.BoolVar(&c.NoPodAnnotations, "kube-no-pod-annotations", false,
		"neither write nor read the annotations of pods by which stolon 0.17 finds daemons, so that no access to pods "+
			"is needed; only for a cluster in which 0.17 never runs")
	fs.StringVar(&c.LogLevel, "log-level", "info", "debug, info, warn or error")
}

// AddCtl adds the flags that only stolonctl has. Call it after Add.
func (c *CommonFlags) AddCtl(fs *pflag.FlagSet) {
	fs.StringVar(&c.Kubeconfig, "kubeconfig", "",
		"kubeconfig file (default: KUBECONFIG, ~/.kube/config, or the service account of this pod)")
	fs.StringVar(&c.KubeContext, "kube-context", "", "context of the kubeconfig (default: its current context)")
	fs.StringVar(&c.Namespace, "kube-namespace", "",
		"Kubernetes namespace of the cluster (default: that of the context, or of this pod)")
	fs.Lookup("metrics-listen-address").Usage = "ignored, kept for compatibility with 0.17"
	fs.Lookup("log-level").Usage = `debug, info, warn or error, for "stolonctl register"; other commands ignore it`
}

// Check validates the flags that identify the cluster and its store.
func (c *CommonFlags) Check() error {
	if c.ClusterName == "" {
		return errors.New("cluster name required (--cluster-name)")
	}
	if err := cluster.ValidateName(c.ClusterName); err != nil {
		return fmt.Errorf("%w (--cluster-name)", err)
	}
	if err := c.StoreConfig.Check(); err != nil {
		return err
	}
	if c.Timeout <= 0 {
		return fmt.Errorf("--store-timeout must be positive, not %s", c.Timeout)
	}
	return nil
}

// Open opens the store of the cluster, and registers metrics of its requests with r, unless that is nil.
func (c *CommonFlags) Open(r prometheus.Registerer) (*store.Client, error) {
	b, err := OpenBackend(c.StoreConfig)
	if err != nil {
		return nil, err
	}
	if r != nil {
		b = instrument(b, r)
	}
	client := store.NewClient(b, c.Prefix(c.StorePrefix), c.ClusterName)
	client.MaxDataSize = maxDataSize(c.Backend)
	return client, nil
}

// maxDataSize returns the room for the cluster data in a store with default limits.
func maxDataSize(backend string) int {
	const otherKeys = 48 << 10 // the history and the leader's records are written in the same transaction
	switch backend {
	case "consul":
		return (512<<10)*3/4 - otherKeys // txn_max_req_len limits JSON in which values are in base64
	case "kubernetes":
		return 252 << 10 // all annotations may have 256 KiB, and the other keys are no annotations
	default:
		return 1536<<10 - otherKeys // etcd's --max-request-bytes
	}
}
