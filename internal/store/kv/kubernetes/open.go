package kubernetes

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/util/validation"
	_ "k8s.io/client-go/plugin/pkg/client/auth/oidc" // the one auth-provider that kubectl still has
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/klog/v2"

	"stolon/internal/mono"
	"stolon/internal/store/kv"
)

// Access selects an API server, the credentials for it and a namespace. The zero value
// selects those of $KUBECONFIG or ~/.kube/config, and else those of the pod's service account.
type Access struct {
	Kubeconfig string // --kubeconfig
	Context    string // --kube-context
	Namespace  string // --kube-namespace
}

// Config configures a Backend.
type Config struct {
	Access
	// Cluster is the name of the stolon cluster. Every key begins with it and a slash.
	Cluster string
	// Election is the prefix of the one election; "" is the sentinels'.
	Election string
	// Component is "keeper", "sentinel" or "proxy" for a daemon, and Pod the name of its
	// pod. Both are empty for other programs.
	Component, Pod string
	// NoPodAnnotations turns off the exchange of infos with processes of 0.17, and with it every
	// request about pods. It is safe only in a cluster in which no process of 0.17 ever runs.
	NoPodAnnotations bool
	Timeout          time.Duration // of one call
	Log              *zap.Logger   // for failures of background work; nil discards them
}

// A Backend is the store of one stolon cluster.
type Backend struct {
	api       *client
	name      string // of the ConfigMap
	root      string // prefix of all keys
	election  string
	component string
	timeout   time.Duration
	log       *zap.Logger

	cache  *cache
	ownPod *ownPod    // nil unless this is a daemon that annotates its pod
	pods   *podLister // nil with Config.NoPodAnnotations

	work                             kv.Background
	streaming, expiring, pollingPods sync.Once
}

var _ kv.Backend = (*Backend)(nil)

// redirectKlog makes client-go log through the standard library, whose output never makes a daemon wait. The setting is
// global.
var redirectKlog = sync.OnceFunc(func() { klog.SetSlogLogger(slog.Default()) })

// Open returns a client. It checks the configuration and reads the credentials, but sends no
// request.
func Open(c Config) (*Backend, error) {
	redirectKlog()
	name := "stolon-cluster-" + c.Cluster
	problems := append(validation.IsDNS1123Subdomain(name), content.IsLabelValue(c.Cluster)...)
	if len(problems) > 0 {
		return nil, fmt.Errorf("--cluster-name %q can't name a ConfigMap and label pods: %s; choose another name",
			c.Cluster, problems[0])
	}
	if c.Timeout <= 0 {
		return nil, fmt.Errorf("--store-timeout must be positive, not %s", c.Timeout)
	}
	annotatesPod := c.Component != "" && !c.NoPodAnnotations
	if annotatesPod && c.Pod == "" {
		return nil, errors.New("missing required env variable \"POD_NAME\"; set it from the pod's metadata.name")
	}

	config, namespace, err := c.load()
	if err != nil {
		return nil, err
	}
	api, err := newClient(config, namespace, c.Timeout)
	if err != nil {
		return nil, err
	}

	b := newBackend(c, api, name)
	if !c.NoPodAnnotations {
		b.pods = newPodLister(api, b.cache, c.Cluster, c.Pod)
	}
	if annotatesPod {
		b.ownPod = newOwnPod(api, c.Pod)
	}
	return b, nil
}

func newBackend(c Config, api *client, name string) *Backend {
	root := c.Cluster + "/"
	election := cmp.Or(c.Election, root+"sentinel-leader")
	cache := newCache(strings.TrimPrefix(election, root)+"/lock", mono.Now)
	return &Backend{
		api:       api,
		name:      name,
		root:      root,
		election:  election,
		component: c.Component,
		timeout:   c.Timeout,
		log:       cmp.Or(c.Log, zap.NewNop()),
		cache:     cache,
	}
}

func (a Access) load() (config *rest.Config, namespace string, err error) {
	rules := clientcmd.NewDefaultClientConfigLoadingRules()
	rules.ExplicitPath = a.Kubeconfig
	rules.MigrationRules = nil // they would write to the home directory
	overrides := &clientcmd.ConfigOverrides{CurrentContext: a.Context}
	overrides.Context.Namespace = a.Namespace
	loader := clientcmd.NewNonInteractiveDeferredLoadingClientConfig(rules, overrides)

	config, err = loader.ClientConfig()
	if clientcmd.IsEmptyConfig(err) {
		return nil, "", errors.New("no Kubernetes API server is configured: name a kubeconfig file in KUBECONFIG, " +
			"or run in a pod that mounts the token of its service account (automountServiceAccountToken)")
	}
	if err != nil {
		return nil, "", fmt.Errorf("load the kubeconfig: %w; correct it, or name another in KUBECONFIG", err)
	}

	namespace, _, err = loader.Namespace()
	if err != nil {
		return nil, "", fmt.Errorf("determine the Kubernetes namespace: %w", err)
	}
	if problems := validation.IsDNS1123Label(namespace); len(problems) > 0 {
		return nil, "", fmt.Errorf("invalid Kubernetes namespace %q: %s; correct it in the kubeconfig or --kube-namespace",
			namespace, problems[0])
	}
	return config, namespace, nil
}

// Close implements kv.Backend.
func (b *Backend) Close() error {
	b.work.Close()
	b.api.disconnect()
	return nil
}
