// Package register mirrors the healthy DBs of a cluster into a service catalog, for clients that only read. It
// implements "stolonctl register", whose catalog is a ConsulAgent. The package never writes to the cluster's store.
//
// Start with Run, which repeatedly computes the services that should exist (Desired) and the difference from the
// catalog (Compare). The log messages are as in stolon 0.17.
package register

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/log"
	"stolon/internal/mono"
)

// A Service is one DB as clients discover it.
type Service struct {
	ID      string // UID of the DB
	Name    string // name of the cluster
	Address string
	Port    int
	Tags    []string
	Master  bool
	// Foreign reports that another agent has registered the service. Only that agent can remove it.
	Foreign bool
}

// Equal reports whether the services are the same for clients. The order of tags matters.
func (s Service) Equal(o Service) bool {
	sameIdentity := s.ID == o.ID && s.Name == o.Name
	sameEndpoint := s.Address == o.Address && s.Port == o.Port
	return sameIdentity && sameEndpoint && slices.Equal(s.Tags, o.Tags)
}

// Options configures Run.
type Options struct {
	ClusterName    string
	RegisterMaster bool // otherwise only standbys are registered
	MasterTags     []string
	StandbyTags    []string
	Interval       time.Duration // the longest time between two synchronizations
	Changed        mono.Signal   // notified when the cluster data has changed; may be nil
	Log            *zap.Logger
	Catalog        Catalog
	// ReadClusterData returns nil if there is no cluster data.
	ReadClusterData func(context.Context) (*cluster.ClusterData, error)
}

// A Catalog is where services are registered.
type Catalog interface {
	// Services lists the services that have the name.
	Services(ctx context.Context, name string) ([]Service, error)
	Register(ctx context.Context, s Service) error
	Deregister(ctx context.Context, id string) error
}

// Tags splits a list at its commas without trimming, as 0.17 does: "" is one empty tag.
func Tags(list string) []string { return strings.Split(list, ",") }

// NewService returns the DB as a service. It fails if the DB's port is not a number.
func NewService(clusterName string, db *cluster.DB, tags []string, master bool) (Service, error) {
	port, err := strconv.ParseUint(db.Status.Port, 10, 16)
	if err != nil {
		return Service{}, fmt.Errorf("invalid database port '%s' for %s with uid %s", db.Status.Port, clusterName, db.UID)
	}
	return Service{
		ID: db.UID, Name: clusterName, Address: db.Status.ListenAddress, Port: int(port), Tags: tags, Master: master,
	}, nil
}

// Desired returns the services of the healthy DBs, sorted by UID. A DB with an invalid port is left out and named in
// the error.
func (o Options) Desired(cd *cluster.ClusterData) ([]Service, error) {
	var out []Service
	var errs []error
	for _, uid := range cluster.SortedKeys(cd.DBs) {
		db := cd.DBs[uid]
		if db == nil || !db.Status.Healthy || db.Status.ListenAddress == "" { // a new DB has no address at first
			continue
		}
		tags, master := o.StandbyTags, uid == cd.Cluster.Status.Master
		if master {
			tags = o.MasterTags
		} else if cd.Master() != nil && db.Soundness(cd.Master(), nil).Severity() >= cluster.ServesNobody {
			continue
		}
		s, err := NewService(o.ClusterName, db, tags, master)
		switch {
		case err != nil:
			errs = append(errs, err)
		case !master || o.RegisterMaster:
			out = append(out, s)
		}
	}
	return out, errors.Join(errs...)
}

// Compare returns what to remove and what to add to get from the registered services to the desired ones. A service
// that differs is in both lists. A service that another agent has registered is left to that agent.
func Compare(registered, desired []Service) (remove, add []Service) {
	for _, r := range registered {
		if !r.Foreign && !slices.ContainsFunc(desired, r.Equal) {
			remove = append(remove, r)
		}
	}
	for _, d := range desired {
		satisfies := func(r Service) bool { return r.ID == d.ID && (r.Foreign || r.Equal(d)) }
		if !slices.ContainsFunc(registered, satisfies) {
			add = append(add, d)
		}
	}
	return remove, add
}

// syncTimeout limits one synchronization, because a frozen agent accepts connections and never answers.
const syncTimeout = 30 * time.Second

// Run keeps the catalog up to date until ctx ends.
func Run(ctx context.Context, o Options) {
	s := syncer{Options: o, start: time.Now()}
	for ctx.Err() == nil {
		syncCtx, cancel := context.WithTimeout(ctx, syncTimeout)
		err := s.sync(syncCtx)
		cancel()
		if ctx.Err() == nil {
			s.logThrottled(&s.syncFailure, err)
		}
		o.Changed.Wait(ctx, o.Interval, nil)
	}
}

// A syncer synchronizes the catalog with the cluster data, and remembers what it has logged.
type syncer struct {
	Options
	start time.Time

	loggedSkippedMaster bool
	loggedForeign       bool
	syncFailure         log.Condition
	invalidDBs          log.Condition
}

// logThrottled logs an error at once, and at growing intervals while it persists.
func (s *syncer) logThrottled(condition *log.Condition, err error) {
	text := ""
	if err != nil {
		text = err.Error()
	}
	if condition.Due(text, mono.Time(time.Since(s.start))) && err != nil {
		s.Log.Error(text)
	}
}

// sync reads the catalog and the cluster data once, and registers or deregisters the services that differ.
func (s *syncer) sync(ctx context.Context) error {
	registered, err := s.Catalog.Services(ctx, s.ClusterName)
	if err != nil {
		return fmt.Errorf("unable to get info about existing services: %w", err)
	}
	cd, err := s.ReadClusterData(ctx)
	switch {
	case err != nil:
		return fmt.Errorf("cannot get cluster data: %w", err)
	case cd == nil:
		return errors.New("cannot get cluster data: no cluster data available skipping")
	case cd.Cluster == nil:
		return errors.New("cannot get service infos: cluster data not available skipping")
	}

	if !s.RegisterMaster && !s.loggedSkippedMaster {
		s.loggedSkippedMaster = true
		s.Log.Info("skipping registering master")
	}
	desired, err := s.Desired(cd)
	s.logThrottled(&s.invalidDBs, err)
	if !s.loggedForeign && slices.ContainsFunc(registered, func(r Service) bool { return r.Foreign }) {
		s.loggedForeign = true
		s.Log.Warn("another agent has services of this cluster, which are left to it: "+
			"run stolonctl register against one agent", zap.String("service", s.ClusterName))
	}

	remove, add := Compare(registered, desired)
	for _, service := range remove {
		s.logChange("deregister", service, s.Catalog.Deregister(ctx, service.ID))
	}
	for _, service := range add {
		s.logChange("register", service, s.Catalog.Register(ctx, service))
	}
	return nil
}

// logChange logs the result of the action "register" or "deregister".
func (s *syncer) logChange(action string, service Service, err error) {
	object := fmt.Sprintf("%s with uid %s as %v", service.Name, service.ID, service.Tags)
	if err != nil {
		s.Log.Error("unable to "+action+" "+object, zap.Error(err))
		return
	}
	s.Log.Info("successfully " + action + "ed " + object)
}
