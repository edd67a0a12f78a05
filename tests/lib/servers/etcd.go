package servers

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

// StartEtcd starts an etcd with additional arguments and waits until it serves. It is stopped when the
// test ends, and its log is printed if the test fails.
func StartEtcd(t testing.TB, args ...string) *Store {
	t.Helper()
	return StartEtcdCluster(t, 1, args...)[0]
}

// StartEtcdTLS starts an etcd that serves https only, with this certificate
// and key, and only clients whose certificate is signed by an authority in
// clientCA.
func StartEtcdTLS(t testing.TB, cert, key, clientCA string) *Store {
	t.Helper()
	return StartEtcdClusterTLS(t, clientCA, TLSMember{Here.Address, cert, key})[0]
}

// A TLSMember is the loopback address of a member of etcd, with the files of its certificate.
type TLSMember struct{ Address, Cert, Key string }

// StartEtcdClusterTLS is like StartEtcdTLS, for a cluster.
func StartEtcdClusterTLS(t testing.TB, clientCA string, configs ...TLSMember) []*Store {
	t.Helper()
	bin, err := EtcdBinary()
	if err != nil {
		t.Fatal(err)
	}

	var members []*Store
	var cluster []string
	for i, m := range configs {
		e := &Store{
			Backend:  Etcd,
			Endpoint: fmt.Sprintf("https://%s:%d", m.Address, Port(t)),
			peer:     fmt.Sprintf("http://127.0.0.1:%d", Port(t)),
		}
		members = append(members, e)
		cluster = append(cluster, fmt.Sprintf("etcd%d=%s", i, e.peer))
	}

	dir := t.TempDir()
	for i, e := range members {
		name := fmt.Sprintf("etcd%d", i)
		metrics := fmt.Sprintf("http://127.0.0.1:%d", Port(t)) // the only URL that can be probed without a certificate
		e.health = metrics + "/health"
		e.process = process{t: t, name: "etcd " + e.Endpoint, log: filepath.Join(dir, name+".log")}
		e.args = []string{
			bin, "--data-dir", filepath.Join(dir, name), "--log-level", "warn", "--name", name,
			"--listen-client-urls", e.Endpoint, "--advertise-client-urls", e.Endpoint, "--listen-metrics-urls", metrics,
			"--listen-peer-urls", e.peer, "--initial-advertise-peer-urls", e.peer,
			"--initial-cluster", strings.Join(cluster, ","),
			"--cert-file", configs[i].Cert, "--key-file", configs[i].Key, "--trusted-ca-file", clientCA, "--client-cert-auth",
		}
		e.run()
	}
	for _, e := range members {
		e.awaitReady()
	}
	return members
}

// StartEtcdCluster starts an etcd cluster of n members on loopback, each with the additional arguments,
// and waits until all serve.
func StartEtcdCluster(t testing.TB, n int, args ...string) []*Store {
	t.Helper()
	return StartEtcdClusterAt(t, slices.Repeat([]Place{Here}, n), args...)
}

// StartEtcdClusterAt is like StartEtcdCluster, with one member at each place. Only members on loopback
// support Store.Partition; use package network for the others.
func StartEtcdClusterAt(t testing.TB, places []Place, args ...string) []*Store {
	t.Helper()
	bin, err := EtcdBinary()
	if err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	var members []*Store
	var advertised, cluster []string
	between := newPeerProxy(t)
	for i, at := range places {
		e := &Store{
			Backend:  Etcd,
			Endpoint: fmt.Sprintf("http://%s:%d", at.Address, Port(t)),
			peer:     fmt.Sprintf("http://%s:%d", at.Address, Port(t)),
		}
		peerURL := e.peer
		if at.Address == Here.Address {
			e.between = between
			peerURL = between.serve(t, e)
		}
		members = append(members, e)
		advertised = append(advertised, peerURL)
		cluster = append(cluster, fmt.Sprintf("etcd%d=%s", i, peerURL))
	}

	for i, e := range members {
		name := fmt.Sprintf("etcd%d", i)
		e.health = e.Endpoint + "/health" // a linearizable read's
		e.process = process{t: t, at: places[i], name: "etcd " + e.Endpoint, log: filepath.Join(dir, name+".log")}
		e.args = []string{
			bin, "--name", name, "--data-dir", filepath.Join(cmp.Or(places[i].Volume, dir), name),
			"--listen-client-urls", e.Endpoint, "--advertise-client-urls", e.Endpoint,
			"--listen-peer-urls", e.peer, "--initial-advertise-peer-urls", advertised[i],
			"--initial-cluster", strings.Join(cluster, ","), "--initial-cluster-state", "new",
			"--initial-cluster-token", t.Name(), "--log-level", "warn",
			"--bcrypt-cost", "4", // concurrent logins take seconds on a loaded machine otherwise
		}
		e.args = append(e.args, args...)
		e.run()
	}
	for _, e := range members {
		e.awaitReady()
	}
	return members
}

// StartEtcdLearner starts a server that joins a cluster as a learner. add registers its peer URL there, and
// returns the value of --initial-cluster without the new member.
func StartEtcdLearner(t testing.TB, add func(peerURL string) string) *Store {
	t.Helper()
	bin, err := EtcdBinary()
	if err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	e := &Store{
		Backend:  Etcd,
		Endpoint: fmt.Sprintf("http://127.0.0.1:%d", Port(t)),
		peer:     fmt.Sprintf("http://127.0.0.1:%d", Port(t)),
	}
	e.health = e.Endpoint + "/health?serializable=true"
	e.process = process{t: t, at: Here, name: "etcd " + e.Endpoint, log: filepath.Join(dir, "learner.log")}
	e.args = []string{
		bin, "--name", "learner", "--data-dir", filepath.Join(dir, "learner"), "--log-level", "warn",
		"--listen-client-urls", e.Endpoint, "--advertise-client-urls", e.Endpoint,
		"--listen-peer-urls", e.peer, "--initial-advertise-peer-urls", e.peer,
		"--initial-cluster", add(e.peer) + ",learner=" + e.peer, "--initial-cluster-state", "existing",
	}
	e.run()
	e.awaitReady()
	return e
}

var built = struct {
	sync.Mutex
	path string
}{}

// Repository returns the directory of this repository, in which tests run. Programs that were
// built with -trimpath don't know where their source is.
func Repository() (string, error) {
	dir, err := os.Getwd()
	for err == nil {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir, nil
		}
		if dir == filepath.Dir(dir) {
			err = errors.New("not run in this repository")
		}
		dir = filepath.Dir(dir)
	}
	return "", err
}

// EtcdBinary returns the program: $ETCD_BIN, or .test/bin/etcd in this
// repository, which is built when it is missing.
func EtcdBinary() (string, error) {
	if bin := os.Getenv("ETCD_BIN"); bin != "" {
		return bin, nil
	}
	built.Lock()
	defer built.Unlock()
	if built.path != "" {
		return built.path, nil
	}
	repo, err := Repository()
	if err != nil {
		return "", fmt.Errorf("%w; set ETCD_BIN", err)
	}
	bin := filepath.Join(repo, ".test", "bin", "etcd")
	if _, err := os.Stat(bin); err == nil {
		built.path = bin
		return bin, nil
	}
	if err := os.MkdirAll(filepath.Dir(bin), 0o755); err != nil {
		return "", err
	}
	lock, err := os.OpenFile(bin+".lock", os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return "", err
	}
	defer lock.Close()
	// Several test processes may build it concurrently.
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return "", err
	}
	if _, err := os.Stat(bin); err == nil {
		built.path = bin
		return bin, nil
	}
	fmt.Fprintf(os.Stderr, "building etcd into %s; set ETCD_BIN to use another\n", bin)
	build := exec.Command("go", "build", "-o", bin+".new", "go.etcd.io/etcd/server/v3")
	build.Dir = filepath.Join(repo, "examples", "packaging", "tools", "etcd")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build etcd: %w\n%s", err, out)
	}
	if err := os.Rename(bin+".new", bin); err != nil {
		return "", err
	}
	built.path = bin
	return bin, nil
}
