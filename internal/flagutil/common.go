package flagutil

import (
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/pflag"

	"stolon/internal/cluster"
	"stolon/internal/store"
	"stolon/internal/store/kv/measured"
	"stolon/internal/store/open"
)

// Common are the flags of every program.
type Common struct {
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

	// Of the kubernetes backend. Only stolonctl has flags for the last three.
	KubeResourceKind string
	Kubeconfig       string
	KubeContext      string
	KubeNamespace    string

	// Of the daemons.
	LogColor      bool
	LogFormat     string
	Debug         bool
	ServeLog      bool
	WebConfigFile string
	HealthCheck   healthCheck
}

// Add adds the flags that every program has.
func (c *Common) Add(fs *pflag.FlagSet) {
	fs.StringVar(&c.ClusterName, "cluster-name", "", "name of the cluster (required)")
	fs.StringVar(&c.StoreBackend, "store-backend", "", "store that holds the cluster's state: etcdv3, consul or kubernetes (required)")
	fs.StringVar(&c.StoreEndpoints, "store-endpoints", "", "comma-separated endpoints of the store, as host:port or URL, all http or all https; for Consul a single agent (default http://127.0.0.1:2379, for Consul http://127.0.0.1:8500)")
	fs.DurationVar(&c.StoreTimeout, "store-timeout", 5*time.Second, "how long one request to the store may take")
	fs.StringVar(&c.StorePrefix, "store-prefix", "stolon/cluster", "path in the store below which clusters live")
	fs.StringVar(&c.StoreCertFile, "store-cert-file", "", "client certificate for the store, PEM; requires --store-key")
	fs.StringVar(&c.StoreKey, "store-key", "", "key of the client certificate for the store, PEM; requires --store-cert-file")
	fs.StringVar(&c.StoreCAFile, "store-ca-file", "", "CA certificates to verify the store's certificate, PEM (default: those of the system)")
	fs.BoolVar(&c.StoreSkipVerify, "store-skip-tls-verify", false, "do not verify the store's certificate (insecure)")
	fs.StringVar(&c.StoreTokenFile, "store-token-file", "", "file with the ACL token for Consul, read for each request (default: CONSUL_HTTP_TOKEN or CONSUL_HTTP_TOKEN_FILE)")
	fs.StringVar(&c.StoreUsername, "store-username", "", "user name for etcd; requires a password")
	fs.Var(&c.StorePassword, "store-password-file", "file with the password of --store-username, read for each login; alternatively the environment variable of this flag without _FILE can contain the password itself")
	fs.StringVar(&c.MetricsAddress, "metrics-listen-address", "", "host:port on which to serve Prometheus metrics and the daemon's health; empty for neither")
	fs.StringVar(&c.KubeResourceKind, "kube-resource-kind", "",
		"kind of the object that holds the cluster's state: configmap (required with --store-backend kubernetes)")
	fs.StringVar(&c.LogLevel, "log-level", "info", "debug, info, warn or error")
}

// AddDaemon adds the flags that only daemons have.
func (c *Common) AddDaemon(fs *pflag.FlagSet) {
	fs.BoolVar(&c.LogColor, "log-color", false, "colour the log levels (default: only on a terminal)")
	fs.StringVar(&c.LogFormat, logFormat, "text", "text, or json for one object per line")
	fs.BoolVar(&c.Debug, "debug", false, "the same as --log-level=debug")
	_ = fs.MarkDeprecated("debug", "use --log-level=debug instead") // the flag exists
	fs.BoolVar(&c.ServeLog, "serve-log", false,
		`serve the latest lines of this process's log at /logs of --metrics-listen-address, for "stolonctl report"`)
	fs.StringVar(&c.WebConfigFile, "web-config-file", "",
		"file that enables TLS and authentication at --metrics-listen-address, in the format of Prometheus exporters")
	c.HealthCheck.addFlag(fs)
}

// AddLogCompat adds the flag of the daemons whose log scripts read.
func AddLogCompat(fs *pflag.FlagSet, on *bool) {
	fs.BoolVar(on, "log-compat", false, "log state messages as often as 0.17 did, once per sleepInterval, for tools that search for them; by default they are logged only when they change")
}

// AddCtl adds the flags that only stolonctl has, after Add.
func (c *Common) AddCtl(fs *pflag.FlagSet) {
	fs.StringVar(&c.Kubeconfig, "kubeconfig", "",
		"kubeconfig file (default: KUBECONFIG, ~/.kube/config, or the service account of this pod)")
	fs.StringVar(&c.KubeContext, "kube-context", "", "context of the kubeconfig (default: its current context)")
	fs.StringVar(&c.KubeNamespace, "kube-namespace", "",
		"Kubernetes namespace of the cluster (default: that of the context, or of this pod)")
	fs.Lookup("metrics-listen-address").Usage = "ignored, kept for compatibility with 0.17"
	fs.Lookup("log-level").Usage = `debug, info, warn or error, for "stolonctl register"; other commands ignore it`
}

// Check reports the first thing wrong with what finds the cluster.
func (c *Common) Check() error {
	if c.ClusterName == "" {
		return errors.New("cluster name required (--cluster-name)")
	}
	if err := cluster.ValidateName(c.ClusterName); err != nil {
		return fmt.Errorf("%w (--cluster-name)", err)
	}
	if err := c.store().Check(); err != nil {
		return err
	}
	if c.StoreTimeout <= 0 {
		return fmt.Errorf("--store-timeout must be positive, not %s", c.StoreTimeout)
	}
	return nil
}

func (c *Common) store() open.Config {
	return open.Config{
		Backend: c.StoreBackend, Endpoints: c.StoreEndpoints, Timeout: c.StoreTimeout,
		CertFile: c.StoreCertFile, KeyFile: c.StoreKey, CAFile: c.StoreCAFile, SkipTLSVerify: c.StoreSkipVerify,
		TokenFile: c.StoreTokenFile,
		Username:  c.StoreUsername, Password: c.StorePassword.password(),
		ResourceKind: c.KubeResourceKind, Kubeconfig: c.Kubeconfig, KubeContext: c.KubeContext, Namespace: c.KubeNamespace,
		ClusterName: c.ClusterName,
	}
}

// Open opens the store of the cluster.
func (c *Common) Open() (*store.Client, error) { return c.openMeasured(c.store(), nil) }

// openMeasured opens the store of the cluster. Its requests are measured by metrics that
// are registered with r; nil for none.
func (c *Common) openMeasured(config open.Config, r prometheus.Registerer) (*store.Client, error) {
	b, err := open.Backend(config)
	if err == nil && r != nil {
		b, err = measured.New(b, r)
	}
	if err != nil {
		return nil, err
	}
	return store.NewClient(b, config.Prefix(c.StorePrefix), c.ClusterName), nil
}
