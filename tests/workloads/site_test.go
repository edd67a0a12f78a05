//go:build integration

package workloads

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/network"
	"stolon/tests/lib/powercut"
	"stolon/tests/lib/servers"
)

// The application's role, which is no superuser, and the database of the work.
const (
	appRole     = "app"
	appPassword = "secret"
	appDatabase = "shop"
)

// A site is a cluster with one proxy, on which one run follows the other.
type site struct {
	*harness.Cluster
	conditions conditions
	readPort   string

	owner *siteOwner
	// starting is shared by the sites. A start needs much more processor time than a run, and would time out if all sites
	// started at once on a small machine.
	starting *sync.Mutex
	host     *powercut.Host // nil with fast disks
	volumes  []string
}

// A siteOwner is the test that a site belongs to. The site outlives its runs, but a failure must end the current run,
// in whose goroutine it occurs.
type siteOwner struct {
	testing.TB            // the parent of the runs
	current    testing.TB // the run, or the parent between runs
}

func (o *siteOwner) Fatal(args ...any)                 { o.current.Fatal(args...) }
func (o *siteOwner) Fatalf(format string, args ...any) { o.current.Fatalf(format, args...) }
func (o *siteOwner) Skip(args ...any)                  { o.current.Skip(args...) }

// newSite returns a site that its first run will start.
func newSite(t *testing.T, c conditions, starting *sync.Mutex) *site {
	return &site{conditions: c, owner: &siteOwner{TB: t}, starting: starting}
}

// acquire makes the site belong to the run until that ends. The next run doesn't get the cluster of a failed one.
func (s *site) acquire(t *testing.T) {
	s.owner.current = t
	t.Cleanup(func() {
		s.owner.current = s.owner.TB
		if t.Failed() || t.Skipped() {
			s.discardCluster()
		}
	})

	if s.Cluster == nil {
		s.start()
	}
}

func (s *site) start() {
	if s.conditions.pgBin() == "" {
		s.owner.Fatalf("PGBIN_%s is not set; run ./test workloads", s.conditions.version)
	}
	network.Require(s.owner)
	s.starting.Lock()
	defer s.starting.Unlock()

	if s.conditions.disks == slowDisks {
		s.host = powercut.NewHost(s.owner, network.New(s.owner).Host("disks"))
	}

	places := map[string]servers.Place{}
	s.Cluster = harness.Start(s.owner, harness.Options{
		Keepers: int(s.conditions.keepers),
		Spec:    s.conditions.spec(),
		Flags:   []string{}, // the default timeout of the store
		Keeper:  func(k *harness.Keeper) { k.Flags = []string{"--pg-bin-path=" + s.conditions.pgBin()} },
		Place: func(name string) servers.Place {
			if _, exists := places[name]; !exists {
				places[name] = s.newPlace(name)
			}
			return places[name]
		},
		NoWait: true,
	})

	s.readPort = strconv.Itoa(servers.Port(s.owner))
	proxy := s.AddProxy()
	proxy.Flags = []string{"--replica-port=" + s.readPort}
	proxy.Start()

	s.awaitHealthy()
	s.admin("postgres", fmt.Sprintf("create role %s login createdb password '%s'", appRole, appPassword))
}

// newPlace returns the place of a process. With slow disks, each keeper gets a volume.
func (s *site) newPlace(name string) servers.Place {
	place := servers.Here
	if s.host != nil && strings.HasPrefix(name, "keeper") {
		place.Volume = s.host.NewVolume()
		s.volumes = append(s.volumes, place.Volume)
	}
	return place
}

// discardCluster ends the instances and removes their data, which would compete with the remaining runs. The harness
// removes the rest and saves the logs when the site's owner ends.
func (s *site) discardCluster() {
	if s.Cluster != nil {
		for _, p := range s.Proxies {
			p.Kill()
		}
		s.Sentinels[0].Kill()
		for _, k := range s.Keepers {
			k.Kill()
			k.KillAllOfPostgres()
			_ = os.RemoveAll(k.PGDir()) // a process may still be writing
		}
	}
	s.Cluster = nil
	s.volumes = nil
}

func (s *site) awaitHealthy() { s.AwaitHealthy(waitTimeout, len(s.Keepers)) }

// throttle limits slow disks to that many bytes per second, or removes the limit if that is 0.
func (s *site) throttle(rate int) {
	for _, volume := range s.volumes {
		s.host.Throttle(volume, rate)
	}
}

// admin runs each statement as the superuser, and returns the result of the last one.
func (s *site) admin(database string, statements ...string) (result string) {
	for _, statement := range statements {
		var err error
		result, err = s.Proxies[0].SQL().With("connect_timeout=60 dbname="+database).Try(waitTimeout, statement)
		if err != nil {
			s.owner.Fatalf("%s: %v", statement, err)
		}
	}
	return result
}

// settle waits until the instances have replayed and flushed all that was written so far.
func (s *site) settle() {
	s.admin("postgres", "checkpoint")
	master, standbys := s.Roles()
	s.AwaitCaughtUp(waitTimeout, master, standbys...)
	if s.host != nil {
		s.host.Flush()
	}
}

// removeWork removes what a run has left.
func (s *site) removeWork() {
	for gid := range strings.FieldsSeq(s.admin("postgres", "select gid from pg_prepared_xacts")) {
		s.admin(appDatabase, "rollback prepared '"+gid+"'")
	}
	const databases = "select datname from pg_database where datname not in ('postgres', 'template0', 'template1')"
	for name := range strings.FieldsSeq(s.admin("postgres", databases)) {
		s.admin("postgres", "drop database if exists "+name+" with (force)")
	}
	s.admin("postgres", "drop table written")
}
