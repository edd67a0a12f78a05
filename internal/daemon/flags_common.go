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
	ClusterName     string
	StoreBackend    string
	StoreEndpoints  string
	StoreTimeout    time.Duration
	StorePrefix     string
	StoreCertFile   string
	StoreKey        string
	StoreCAFile     string
	StoreSkipVerify bool
	StoreTokenFile  string
	StoreUsername   string
	StorePassword   secretFile
	MetricsAddress  string
	LogLevel        string

	// For the kubernetes backend. Only stolonctl has flags for the last three.
	KubeResourceKind string
	Kubeconfig       string
	KubeContext      string
	KubeNamespace    string
}

// Add adds the flags that every program has.
func (c *CommonFlags) Add(fs *pflag.FlagSet) {
	fs.StringVar(&c.ClusterName, "cluster-name", "", "name of the cluster (required)")
	fs.StringVar(&c.StoreBackend, "store-backend", "",
		"store that holds the cluster's state: etcdv3, consul or kubernetes (required)")
	fs.StringVar(&c.StoreEndpoints, "store-endpoints", "",
		"comma-separated endpoints of the store, as host:port or URL, all http or all https; for Consul a single agent "+
			"(default http://127.0.0.1:2379, for Consul http://127.0.0.1:8500)")
	fs.DurationVar(&c.StoreTimeout, "store-timeout", 5*time.Second, "how long one request to the store may take")
	fs.StringVar(&c.StorePrefix, "store-prefix", "stolon/cluster", "path in the store below which clusters live")
	fs.StringVar(&c.StoreCertFile, "store-cert-file", "", "client certificate for the store, PEM; requires --store-key")
	fs.StringVar(&c.StoreKey, "store-key", "",
		"key of the client certificate for the store, PEM; requires --store-cert-file")
	fs.StringVar(&c.StoreCAFile, "store-ca-file", "",
		"CA certificates to verify the store's certificate, PEM (default: those of the system)")
	fs.BoolVar(&c.StoreSkipVerify, "store-skip-tls-verify", false, "do not verify the store's certificate (insecure)")
	fs.StringVar(&c.StoreTokenFile, "store-token-file", "",
		"file with the ACL token for Consul, read for each request (default: CONSUL_HTTP_TOKEN or "+
			"CONSUL_HTTP_TOKEN_FILE)")
	fs.StringVar(&c.StoreUsername, "store-username", "", "user name for etcd; requires a password")
	fs.Var(&c.StorePassword, "store-password-file",
		"file with the password of --store-username, read for each login; alternatively the environment variable of "+
			"this flag without _FILE can contain the password itself")
	fs.StringVar(&c.MetricsAddress, "metrics-listen-address", "",
		"host:port on which to serve Prometheus metrics and the daemon's health; empty for neither")
	fs.StringVar(&c.KubeResourceKind, "kube-resource-kind", "",
		"kind of the object that holds the cluster's state: configmap (required with --store-backend kubernetes)")
	fs.StringVar(&c.LogLevel, "log-level", "info", "debug, info, warn or error")
}

// AddCtl adds the flags that only stolonctl has. Call it after Add.
func (c *CommonFlags) AddCtl(fs *pflag.FlagSet) {
	fs.StringVar(&c.Kubeconfig, "kubeconfig", "",
		"kubeconfig file (default: KUBECONFIG, ~/.kube/config, or the service account of this pod)")
	fs.StringVar(&c.KubeContext, "kube-context", "", "context of the kubeconfig (default: its current context)")
	fs.StringVar(&c.KubeNamespace, "kube-namespace", "",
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
	if err := c.StoreConfig().Check(); err != nil {
		return err
	}
	if c.StoreTimeout <= 0 {
		return fmt.Errorf("--store-timeout must be positive, not %s", c.StoreTimeout)
	}
	return nil
}

// StoreConfig returns the configuration of the store backend.
func (c *CommonFlags) StoreConfig() StoreConfig {
	return StoreConfig{
		ClusterName:   c.ClusterName,
		Backend:       c.StoreBackend,
		Endpoints:     c.StoreEndpoints,
		Timeout:       c.StoreTimeout,
		CertFile:      c.StoreCertFile,
		KeyFile:       c.StoreKey,
		CAFile:        c.StoreCAFile,
		SkipTLSVerify: c.StoreSkipVerify,
		TokenFile:     c.StoreTokenFile,
		Username:      c.StoreUsername,
		Password:      c.StorePassword.password(),
		ResourceKind:  c.KubeResourceKind,
		Kubeconfig:    c.Kubeconfig,
		KubeContext:   c.KubeContext,
		Namespace:     c.KubeNamespace,
	}
}

// Open opens the store of the cluster.
func (c *CommonFlags) Open() (*store.Client, error) { return c.OpenMeasured(c.StoreConfig(), nil) }

// OpenMeasured opens the store with the given configuration, and registers metrics of its
// requests with r, unless that is nil.
func (c *CommonFlags) OpenMeasured(config StoreConfig, r prometheus.Registerer) (*store.Client, error) {
	b, err := OpenBackend(config)
	if err != nil {
		return nil, err
	}
	if r != nil {
		b = instrument(b, r)
	}
	return store.NewClient(b, config.Prefix(c.StorePrefix), c.ClusterName), nil
}
