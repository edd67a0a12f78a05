//go:build integration

package integration

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"stolon/internal/daemon"
	"stolon/internal/event"
	"stolon/tests/lib/certs"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// getOver opens the store and reads once.
func getOver(t *testing.T, conf daemon.StoreConfig) error {
	t.Helper()
	b, err := daemon.OpenBackend(conf)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	_, err = b.Get(context.Background(), "some key")
	return err
}

func TestEtcdWithMutualTLS(t *testing.T) {
	t.Parallel()
	ours := certs.New(t, t.TempDir(), "ours")
	cert, key := ours.Sign("server")
	requiresCertificates(t, servers.StartEtcdTLS(t, cert, key, ours.File), ours)
}

// requiresCertificates tries each client configuration against a server that requires mutual TLS.
func requiresCertificates(t *testing.T, server *servers.Store, ours *certs.Authority) {
	t.Helper()
	theirs := certs.New(t, t.TempDir(), "theirs")
	cert, key := ours.Sign("client")
	otherCert, otherKey := theirs.Sign("client")
	tests := []struct {
		name  string
		conf  daemon.StoreConfig
		names string // the flag at fault; "" when the read succeeds
	}{
		{
			"the client's certificate and the right authority",
			daemon.StoreConfig{CAFile: ours.File, CertFile: cert, KeyFile: key},
			"",
		},
		{
			"an authority that did not sign the server's",
			daemon.StoreConfig{CAFile: theirs.File, CertFile: cert, KeyFile: key},
			"--store-ca-file",
		},
		{"the system's authorities", daemon.StoreConfig{CertFile: cert, KeyFile: key}, "--store-ca-file"},
		{"any server is trusted", daemon.StoreConfig{SkipTLSVerify: true, CertFile: cert, KeyFile: key}, ""},
		{"no client certificate", daemon.StoreConfig{CAFile: ours.File}, "--store-cert-file"},
		{
			"a client certificate that nobody knows",
			daemon.StoreConfig{CAFile: ours.File, CertFile: otherCert, KeyFile: otherKey},
			"--store-cert-file",
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			// The client may miss etcd's alert, and then needs the time for another connection.
			tt.conf.Backend, tt.conf.Endpoints, tt.conf.Timeout = server.Backend, server.Endpoint, waitTimeout
			err := getOver(t, tt.conf)
			if tt.names == "" && err != nil || tt.names != "" && (err == nil || !strings.Contains(err.Error(), tt.names)) {
				t.Errorf("a read with %+v = %v, want %q in an error", tt.conf, err, tt.names)
			}
			if err != nil && strings.Contains(err.Error(), "does not answer") {
				t.Errorf("a read with %+v = %v, but it does", tt.conf, err)
			}
		})
	}
}

// A client whose certificate etcd rejects, or that doesn't trust etcd, recovers once its files are
// corrected.
func TestRenewedCertificatesNeedNoRestart(t *testing.T) {
	t.Parallel()
	for _, wrong := range []string{"--store-cert-file", "--store-ca-file"} {
		t.Run(wrong, func(t *testing.T) {
			t.Parallel()
			ours, theirs := certs.New(t, t.TempDir(), "ours"), certs.New(t, t.TempDir(), "theirs")
			serverCert, serverKey := ours.Sign("server")
			cert, key := ours.Sign("client")
			etcd := servers.StartEtcdTLS(t, serverCert, serverKey, ours.File)
			otherCert, otherKey := theirs.Sign("client")
			conf := daemon.StoreConfig{
				Backend:   "etcdv3",
				Endpoints: etcd.Endpoint,
				Timeout:   5 * time.Second,
				CAFile:    ours.File,
				CertFile:  otherCert,
				KeyFile:   otherKey,
			}
			renewed := map[string]string{otherCert: cert, otherKey: key}
			if wrong == "--store-ca-file" {
				conf.CAFile, conf.CertFile, conf.KeyFile = theirs.File, cert, key
				renewed = map[string]string{theirs.File: ours.File}
			}
			b, err := daemon.OpenBackend(conf)
			if err != nil {
				t.Fatal(err)
			}
			closing(t, b)
			if _, err := b.Get(t.Context(), "some key"); err == nil || !strings.Contains(err.Error(), wrong) {
				t.Fatalf("a read = %v, want %s named", err, wrong)
			}
			for file, with := range renewed {
				if err := os.Rename(with, file); err != nil {
					t.Fatal(err)
				}
			}
			eventuallyNil(t, "a read with what was renewed", func() error {
				_, err := b.Get(t.Context(), "some key")
				return err
			})
		})
	}
}

// A whole cluster, including stolonctl, runs on a store that requires client certificates. The
// certificate is reissued by another authority and the store is restarted to accept only that one. No
// daemon needs a restart.
func TestClusterWithStoreTLS(t *testing.T) {
	t.Parallel()
	for backend, start := range map[string]func(testing.TB, string, string, string) *servers.Store{
		"etcd": servers.StartEtcdTLS, "consul": servers.StartConsulTLS,
	} {
		t.Run(backend, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			servedBy, first := certs.New(t, dir, "servers"), certs.New(t, dir, "clients")
			serverCert, serverKey := servedBy.Sign("server")
			cert, key := first.Sign("client")
			server := start(t, serverCert, serverKey, first.File)
			c := harness.Start(t, harness.Options{Keepers: 2, Sentinels: 2, Proxies: 1,
				TLS: &harness.TLS{Server: server, CAFile: servedBy.File, CertFile: cert, KeyFile: key}})
			db := c.Proxies[0].SQL()
			db.Query("create table rows (n int primary key)")
			db.Query("insert into rows values (1)")

			before := c.Data()
			renewClients(t, server, first, cert, key, servedBy.File)
			if out := c.Ctl("status"); !strings.Contains(out, "keeper1") {
				t.Errorf("stolonctl status with the renewed certificate:\n%s", out)
			}
			c.AwaitHealthy(waitTimeout, 2)
			if after := c.Data(); after.Cluster.Status.Master != before.Cluster.Status.Master {
				t.Errorf("the renewal cost a failover: %s, then %s", harness.Summary(before), harness.Summary(after))
			}
			db.Query("insert into rows values (2)")

			master, standbys := c.Roles()
			c.AwaitCaughtUp(waitTimeout, master, standbys...)
			master.KillBoth()
			c.AwaitNewMaster(waitTimeout, master)
			db.AwaitQuery(waitTimeout, "insert into rows values (3) on conflict (n) do update set n = 3 returning n", "3")
			db.AwaitQuery(waitTimeout, "select string_agg(n::text, ',' order by n) from rows", "1,2,3")
		})
	}
}

// renewClients replaces the clients' certificate by one from another authority, and restarts the
// server to trust only that.
func renewClients(t *testing.T, server *servers.Store, old *certs.Authority, cert, key, serverCA string) {
	t.Helper()
	dir := t.TempDir()
	next := certs.New(t, dir, "clients")
	nextCert, nextKey := next.Sign("client")
	wasCert, wasKey := filepath.Join(dir, "was.crt"), filepath.Join(dir, "was.key")
	for _, move := range [][2]string{
		{cert, wasCert}, {key, wasKey}, {nextCert, cert}, {nextKey, key},
		{next.File, old.File},
	} {
		if err := os.Rename(move[0], move[1]); err != nil {
			t.Fatal(err)
		}
	}
	server.Restart()
	conf := daemon.StoreConfig{
		Backend:   server.Backend,
		Endpoints: server.Endpoint,
		Timeout:   2 * time.Second,
		CAFile:    serverCA,
		CertFile:  wasCert,
		KeyFile:   wasKey,
	}
	if err := getOver(t, conf); err == nil {
		t.Errorf("a read with the certificate of before succeeds")
	}
}

// startOnEtcdWithCertificates starts a cluster on three members of etcd, at 127.0.0.2 to 127.0.0.4. Their certificates
// are for the given addresses.
func startOnEtcdWithCertificates(t *testing.T, addresses ...string) *harness.Cluster {
	t.Helper()
	ca := certs.New(t, t.TempDir(), "ca")
	var members []servers.TLSMember
	for i, address := range addresses {
		cert, key := ca.SignAddress(address)
		members = append(members, servers.TLSMember{Address: fmt.Sprintf("127.0.0.%d", i+2), Cert: cert, Key: key})
	}
	cert, key := ca.Sign("client")
	return harness.Start(t, harness.Options{
		Keepers: 1, Proxies: 1, Metrics: true,
		Store: servers.StartEtcdClusterTLS(t, ca.File, members...),
		TLS:   &harness.TLS{CAFile: ca.File, CertFile: cert, KeyFile: key},
	})
}

func TestDeadEtcdMemberIsNoticedWithACertificateForEachAddress(t *testing.T) {
	t.Parallel()
	c := startOnEtcdWithCertificates(t, "127.0.0.2", "127.0.0.3", "127.0.0.4")
	got := c.Problems("doctor")
	if event.Contains(got, event.StoreMemberSilent) || event.Contains(got, event.StoreUnknown) {
		t.Errorf("doctor reports %s, but all members work", got)
	}

	c.Members[1].Kill()
	const want = "1 of 3 members of the store are down or cut off: etcd1"
	c.AwaitProblem(waitTimeout, "doctor", want)
	c.AwaitProblem(2*waitTimeout, "status", want)
	if got := c.Sentinels[0].Metric(`stolon_store_members{state="unreachable"}`); got != 1 {
		t.Errorf("the metric counts %v unreachable members, want 1", got)
	}
}

func TestEtcdMemberWithUntrustedCertificateIsNotReportedAsDown(t *testing.T) {
	t.Parallel()
	c := startOnEtcdWithCertificates(t, "127.0.0.2", "127.0.0.3", "127.0.0.99")
	found, all := c.AwaitProblem(waitTimeout, "doctor", "not 127.0.0.4")
	if found.Code != event.StoreUnknown || event.Contains(all, event.StoreMemberSilent) {
		t.Errorf("doctor reports %s, want only that etcd2 can't be checked", all)
	}
}
