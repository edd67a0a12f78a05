package kubernetes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/store/kv"
)

// infoDirectory returns the prefix of the names of a component's infos, "" for an unknown
// component.
func infoDirectory(component string) string {
	switch component {
	case "keeper":
		return "keepers/info/"
	case "sentinel":
		return "sentinels/info/"
	case "proxy":
		return "proxies/info/"
	}
	return ""
}

// needsPods reports whether a key that begins with prefix may be an info in a pod's annotation.
func (b *Backend) needsPods(prefix string) bool {
	if b.pods == nil {
		return false
	}
	for _, component := range []string{"keeper", "sentinel", "proxy"} {
		directory := b.root + infoDirectory(component)
		if strings.HasPrefix(directory, prefix) || strings.HasPrefix(prefix, directory) {
			return true
		}
	}
	return false
}

// infoFields are the fields of any info that this package reads.
type infoFields struct {
	UID          string
	Protocol     cluster.Protocol
	ProxyTimeout time.Duration
}

// Pods are listed at these intervals while a watch covers infos.
const (
	discoveryInterval = 5 * time.Second // if no process of 0.17 is known
	legacyInterval    = time.Second     // otherwise
)

// A podLister puts the infos that processes of 0.17 publish in their pods into the cache.
type podLister struct {
	api     *client
	cache   *cache
	cluster string
	ownPod  string

	listing *semaphore.Weighted    // keeps an older list from replacing a newer one, and guards seen
	seen    map[string]observation // the infos of the last list, by name
	listed  atomic.Int64           // when the last successful list was sent, by the cache's clock
	found   atomic.Bool            // that list had an info of 0.17, even an expired one: its proxy may resume
}

func newPodLister(api *client, cache *cache, cluster, ownPod string) *podLister {
	return &podLister{api: api, cache: cache, cluster: cluster, ownPod: ownPod, listing: semaphore.NewWeighted(1)}
}

// refresh returns the cached snapshot with current infos of 0.17. If a recent list had none, it
// sends no request. That delays only the discovery of a process, and a proxy forwards no client
// before a sentinel has discovered and enabled it.
func (l *podLister) refresh(ctx context.Context) (*snapshot, error) {
	listed := mono.Time(l.listed.Load())
	recent := !listed.IsZero() && l.cache.clock.Since(listed) < 2*discoveryInterval
	if !recent || l.found.Load() {
		if err := l.fetch(ctx); err != nil {
			return nil, err
		}
	}
	s, _ := l.cache.latest()
	return s, nil
}

func (l *podLister) poll(ctx context.Context) {
	for {
		interval := discoveryInterval
		if l.found.Load() {
			interval = legacyInterval
		}
		if !mono.Sleep(ctx, interval) {
			return
		}
		_ = l.fetch(ctx) // if the failure lasts, refresh reports it
	}
}

func (l *podLister) fetch(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, l.api.timeout)
	defer cancel()
	if err := l.listing.Acquire(ctx, 1); err != nil {
		return fmt.Errorf("kubernetes: list pods: %w", err)
	}
	defer l.listing.Release(1)

	sent := l.cache.clock()
	var pods struct{ Items []object }
	query := url.Values{"labelSelector": {"stolon-cluster=" + l.cluster}}
	if _, err := l.api.do(ctx, request{verb: "list", resource: "pods", query: query}, &pods); err != nil {
		return err
	}
	infos := legacyInfos(pods.Items, l.ownPod)
	l.found.Store(len(infos) > 0)
	l.cache.setPodInfos(l.unexpired(infos))
	l.listed.Store(int64(sent))
	return nil
}

// unexpired returns the infos without those of proxies that have been unchanged for the TTL that
// 0.17 gives them in etcd. A pod may outlive its process for days, as on a node that is down, and
// every failover would wait for a proxy that has a key (protocol.md S4).
func (l *podLister) unexpired(infos map[string][]byte) map[string][]byte {
	now := l.cache.clock()
	seen := map[string]observation{}
	current := map[string][]byte{}
	for name, value := range infos {
		seen[name] = l.seen[name].next(string(value), now)
		var info infoFields
		expires := strings.HasPrefix(name, infoDirectory("proxy")) && json.Unmarshal(value, &info) == nil
		if !expires || now.Sub(seen[name].since) <= cluster.ProxyInfoTTL(info.ProxyTimeout) {
			current[name] = value
		}
	}
	l.seen = seen
	return current
}

// legacyInfos returns the infos of 0.17 in the pods, by name. It leaves out those of processes
// that have ended: in a terminated pod, in the pod of this process, or in a pod whose keeper has
// moved to a newer one.
func legacyInfos(pods []object, ownPod string) map[string][]byte {
	byAge := func(a, b object) int { return a.Metadata.CreationTimestamp.Compare(b.Metadata.CreationTimestamp) }
	infos := map[string][]byte{}
	for _, pod := range slices.SortedStableFunc(slices.Values(pods), byAge) {
		component, labelled := strings.CutPrefix(pod.Metadata.Labels["component"], "stolon-")
		directory := infoDirectory(component)
		terminated := pod.Status.Phase == "Succeeded" || pod.Status.Phase == "Failed"
		if !labelled || directory == "" || terminated {
			continue
		}
		value := []byte(pod.Metadata.Annotations[statusAnnotation])
		var info infoFields
		if json.Unmarshal(value, &info) != nil || info.UID == "" {
			continue
		}

		delete(infos, directory+info.UID)
		if !info.Protocol.IsExtended() && pod.Metadata.Name != ownPod {
			infos[directory+info.UID] = value
		}
	}
	return infos
}

var errLeaderNeedsAnnotations = errors.New("kubernetes: the leading sentinel runs 0.17, which finds daemons only by " +
	"the annotations of their pods; stop that sentinel, or remove --kube-no-pod-annotations")

// publishToPod writes the info of this daemon, if the info is among ops, to the daemon's pod before t writes it to the
// ConfigMap. The pod is written while a sentinel of 0.17 leads. It is also written for the first info, because a
// sentinel of 0.17 that takes the lock later must find every proxy, to wait for it (protocol.md P6). At other times a
// proxy's write requires that the lock is unchanged, so that the proxy extends no deadline that the leader doesn't see.
// For the other daemons it suffices that their next info reaches the new leader.
//
// With Config.NoPodAnnotations a leader of 0.17 can't find this daemon. So the info is refused while such a leader
// exists, and a proxy stops forwarding.
func (b *Backend) publishToPod(ctx context.Context, t *txn, ops []kv.Op) error {
	if b.component == "" {
		return nil
	}
	for _, op := range ops {
		if op.Delete || !strings.HasPrefix(op.Key, b.root+infoDirectory(b.component)) {
			continue
		}
		if b.ownPod == nil && t.lock.legacy() {
			return errLeaderNeedsAnnotations
		}
		if b.ownPod != nil && (t.lock.legacy() || !b.ownPod.announces(op.Value)) {
			return b.ownPod.publish(ctx, op.Value)
		}
		if b.component == "proxy" {
			t.requireKey(t.lockName)
		}
	}
	return nil
}

// ownPod is the pod of this daemon.
type ownPod struct {
	api  *client
	name string

	writing   *semaphore.Weighted // guards object
	object    *object             // as last seen; nil before the first read
	published atomic.Pointer[infoFields]
}

func newOwnPod(api *client, name string) *ownPod {
	return &ownPod{api: api, name: name, writing: semaphore.NewWeighted(1)}
}

// announces reports whether the pod has an info of this process that makes 0.17 wait as long
// as info would.
func (p *ownPod) announces(info []byte) bool {
	published := p.published.Load()
	var next infoFields
	return published != nil && json.Unmarshal(info, &next) == nil && next.ProxyTimeout <= published.ProxyTimeout
}

// publish writes info to the pod's annotation. The patch tests the previous annotation, so that
// a delayed request replaces no later info (protocol.md C7).
func (p *ownPod) publish(ctx context.Context, info []byte) error {
	if err := p.writing.Acquire(ctx, 1); err != nil {
		return fmt.Errorf("kubernetes: patch pods %s: %w", p.name, err)
	}
	defer p.writing.Release(1)
	p.published.Store(nil) // unknown until there is an answer

	var err error
	if p.object == nil {
		err = p.read(ctx)
	}
	if err == nil {
		err = p.annotate(ctx, info)
	}
	if testFailed(err) {
		if err = p.read(ctx); err == nil {
			err = p.annotate(ctx, info)
		}
	}
	if hasStatus(err, http.StatusNotFound) {
		return fmt.Errorf("%w; POD_NAME must name this pod in namespace %q", err, p.api.namespace)
	}
	if err != nil {
		return err
	}

	var fields infoFields
	if json.Unmarshal(info, &fields) == nil {
		p.published.Store(&fields)
	}
	return nil
}

func (p *ownPod) read(ctx context.Context) error {
	var pod object
	if _, err := p.api.do(ctx, request{verb: "get", resource: "pods", name: p.name}, &pod); err != nil {
		return err
	}
	if p.object != nil && p.object.Metadata.UID != pod.Metadata.UID {
		return fmt.Errorf("kubernetes: the pod of this process was deleted, and %s is another one now", p.name)
	}
	p.object = &pod
	return nil
}

func (p *ownPod) annotate(ctx context.Context, info []byte) error {
	change := patch{base: p.object}
	change.require(annotationsPath, statusAnnotation)
	change.set(annotationsPath, statusAnnotation, string(info))
	var pod object
	r := request{verb: "patch", resource: "pods", name: p.name, body: change.operations()}
	if _, err := p.api.do(ctx, r, &pod); err != nil {
		return err
	}
	p.object = &pod
	return nil
}
