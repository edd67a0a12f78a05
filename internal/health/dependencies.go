package health

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"stolon/internal/cluster"
	"stolon/internal/mono"
	"stolon/internal/store"
)

const (
	certificateInterval = 10 * time.Second
	memberInterval      = 30 * time.Second

	// A certificate's renewal is due in the last fifth of its lifetime, but at most maxRenewalPeriod before its expiry.
	renewalPeriodDivisor = 5
	maxRenewalPeriod     = 30 * 24 * time.Hour
)

// CertificateFile is a PEM file with certificates. A file without a Path, or without a readable certificate, is
// ignored.
type CertificateFile struct {
	Source string // the flag or parameter that names it
	Path   string
	// Authorities is true if the file has CA certificates, of which one valid certificate suffices. Otherwise the file
	// has a chain, in which all must be valid.
	Authorities bool
}

// DependencyWatcher watches a daemon's certificates, its log and the members of the store, and keeps the latest result.
// It is safe for concurrent use.
type DependencyWatcher struct {
	expiry, renewal, members *prometheus.GaugeVec

	mu      sync.Mutex
	files   []func() []CertificateFile
	current cluster.Dependencies
}

// NewDependencyWatcher returns a watcher whose metrics are registered with r, which may be nil.
func NewDependencyWatcher(r prometheus.Registerer) *DependencyWatcher {
	gauge := func(name, help, label string) *prometheus.GaugeVec {
		return promauto.With(r).NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, []string{label})
	}
	return &DependencyWatcher{
		expiry:  gauge("stolon_certificate_expiry_seconds", "Unix time at which the certificate expires.", "source"),
		renewal: gauge("stolon_certificate_renewal_due_seconds", "Unix time from which its expiry is a problem.", "source"),
		members: gauge("stolon_store_members", "Voting members of the store that are reachable or unreachable.", "state"),
	}
}

// Current returns the latest result. A nil watcher returns the zero value.
func (w *DependencyWatcher) Current() cluster.Dependencies {
	if w == nil {
		return cluster.Dependencies{}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.current
}

// SetStoreEndpoints records cluster.Dependencies.StoreEndpoints.
func (w *DependencyWatcher) SetStoreEndpoints(endpoints []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.current.StoreEndpoints = endpoints
}

// AddFiles adds a function that returns files to watch. It does nothing on a nil watcher.
func (w *DependencyWatcher) AddFiles(list func() []CertificateFile) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.files = append(w.files, list)
}

// WatchCertificates reads the files periodically until ctx ends.
func (w *DependencyWatcher) WatchCertificates(ctx context.Context) {
	for delay := time.Second; mono.Sleep(ctx, delay); delay = certificateInterval {
		w.readCertificates()
	}
}

func (w *DependencyWatcher) readCertificates() {
	w.mu.Lock()
	lists := w.files
	w.mu.Unlock()

	var found []cluster.Certificate
	for _, list := range lists {
		for _, file := range list() {
			if certificate, ok := file.read(); ok {
				found = append(found, certificate)
			}
		}
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.current.Certificates {
		if !slices.Contains(found, c) {
			w.expiry.DeleteLabelValues(c.Source)
			w.renewal.DeleteLabelValues(c.Source)
		}
	}
	for _, c := range found {
		w.expiry.WithLabelValues(c.Source).Set(float64(c.Expires.Unix()))
		w.renewal.WithLabelValues(c.Source).Set(float64(c.RenewalDue.Unix()))
	}
	w.current.Certificates = found
}

// read returns the certificate whose expiry makes the file unusable.
func (f CertificateFile) read() (cluster.Certificate, bool) {
	content, _ := os.ReadFile(f.Path) // the code that uses the file reports that it is unreadable
	var all []cluster.Certificate
	for block, rest := pem.Decode(content); block != nil; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil {
			due := c.NotAfter.Add(-min(c.NotAfter.Sub(c.NotBefore)/renewalPeriodDivisor, maxRenewalPeriod))
			all = append(all, cluster.Certificate{Source: f.Source, Expires: c.NotAfter.UTC(), RenewalDue: due.UTC()})
		}
	}

	byExpiry := func(a, b cluster.Certificate) int { return a.Expires.Compare(b.Expires) }
	switch {
	case len(all) == 0:
		return cluster.Certificate{}, false
	case f.Authorities:
		return slices.MaxFunc(all, byExpiry), true
	}
	return slices.MinFunc(all, byExpiry), true
}

// WatchMembers queries the members of the store periodically until ctx ends. list has its own timeout.
func (w *DependencyWatcher) WatchMembers(ctx context.Context, list func(context.Context) ([]store.Member, error)) {
	for mono.Sleep(ctx, memberInterval) {
		if members, err := list(ctx); err == nil { // an outage of the whole store is reported elsewhere
			w.recordMembers(members)
		}
	}
}

func (w *DependencyWatcher) recordMembers(members []store.Member) {
	voters, reachable := 0, 0
	var unreachable []string
	for _, m := range members {
		if m.Learner {
			continue
		}
		voters++
		if m.Error != "" {
			unreachable = append(unreachable, m.Name)
		} else if m.Unknown == "" {
			reachable++
		}
	}
	slices.Sort(unreachable)

	w.mu.Lock()
	defer w.mu.Unlock()
	// A count of 0 unreachable members would claim that all work.
	if isUnknown := voters == 0 || (len(unreachable) == 0 && reachable < voters); isUnknown {
		w.current.StoreVoters, w.current.UnreachableVoters = 0, nil
		w.members.Reset()
		return
	}
	w.current.StoreVoters, w.current.UnreachableVoters = voters, unreachable
	w.members.WithLabelValues("reachable").Set(float64(reachable))
	w.members.WithLabelValues("unreachable").Set(float64(len(unreachable)))
}
