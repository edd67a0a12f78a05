package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"stolon/tests/lib/powercut"
	"stolon/tests/lib/servers"
)

// addVolumes gives each host a file system for its keeper and its member of the store.
func (s *site) addVolumes() {
	for i, host := range s.hosts {
		s.machines = append(s.machines, powercut.NewHost(s.t, host))
		s.places[i].Volume = s.newVolume(i)
	}
}

// newVolume returns a file system of the host, or a plain directory if this process can't have one.
func (s *site) newVolume(host int) string {
	if powercut.Check() != nil {
		return s.t.TempDir()
	}
	return s.machines[host].NewVolume()
}

// powerCut is measured from the moment at which the machines have booted, because the time until then doesn't depend on
// the HA manager.
var powerCut = fault{
	name: "power-cut", anySystem: true, benchmarkOnly: true, needsVolumes: true, countsAsCrash: true,
	prepare: func(s *site) func() {
		if err := powercut.Check(); err != nil {
			s.t.Fatal(err)
		}
		s.t.Logf("the power cut has lost %d dirty pages", powercut.Cut(powercut.Total, s.machines...))
		for _, host := range s.hosts {
			host.Plug()
		}
		time.Sleep(shortFault) // the clients notice that their sessions have ended, as they would during a boot
		return noRepair
	},
	inject: func(s *site) func() {
		for _, member := range s.members {
			member.Relaunch()
		}
		s.awaitStore(time.Now(), s.members[0])
		s.manager.startAll()
		return noRepair
	},
}

// requireDurability ends the run unless PostgreSQL and etcd flush their commits to a disk. The directories of both, and
// the images of volumes, are on the file system of the temporary directory.
func (s *site) requireDurability() {
	if err := checkDisk(os.TempDir()); err != nil {
		s.t.Fatalf("%v; set STOLON_TEST_SCRATCH to a directory on a disk", err)
	}
	for _, instance := range s.manager.instances() {
		if dir := instance.Query("show data_directory"); !strings.HasPrefix(dir, os.TempDir()) {
			s.t.Fatalf("the data directory %s is not in %s", dir, os.TempDir())
		}
		for _, parameter := range []string{"fsync", "synchronous_commit", "full_page_writes"} {
			if value := instance.Query("show " + parameter); value != "on" {
				s.t.Fatalf("%s is %s on %s, want on", parameter, value, instance.Host)
			}
		}
	}
	for _, member := range s.members {
		if err := checkEtcdFlushes(member); err != nil {
			s.t.Fatal(err)
		}
	}
}

// checkDisk returns an error unless dir is on a block device that is neither memory nor an image.
func checkDisk(dir string) error {
	var stat unix.Stat_t
	if err := unix.Stat(dir, &stat); err != nil {
		return fmt.Errorf("stat %s: %w", dir, err)
	}
	device, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(stat.Dev), unix.Minor(stat.Dev)))
	if err != nil {
		return fmt.Errorf("find the block device of %s: %w", dir, err)
	}
	if name := filepath.Base(device); regexp.MustCompile(`^(loop|z?ram)`).MatchString(name) {
		return fmt.Errorf("%s is on %s, which is not a disk", dir, name)
	}
	return nil
}

// checkEtcdFlushes returns an error unless the member's metrics count flushes of its WAL.
func checkEtcdFlushes(member *servers.Store) error {
	resp, err := (&http.Client{Timeout: timeout}).Get(member.Endpoint + "/metrics")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	metrics, err := io.ReadAll(resp.Body)
	if err != nil {
		return fmt.Errorf("read the metrics of %s: %w", member.Endpoint, err)
	}

	// Even with --unsafe-no-fsync, etcd flushes the directory of a new WAL file, so at least 10 flushes are required.
	if !regexp.MustCompile(`(?m)^etcd_disk_wal_fsync_duration_seconds_count \d\d`).Match(metrics) {
		return fmt.Errorf("%s is not an etcd that flushes its WAL", member.Endpoint)
	}
	return nil
}
