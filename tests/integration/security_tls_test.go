//go:build integration

package integration

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stolon/tests/lib/certs"
	"stolon/tests/lib/harness"
)

// Replication, base backups and rewinds go over TLS with certificates on both
// sides, and everybody else needs TLS too.
func TestConnectionsBetweenInstancesAreVerified(t *testing.T) {
	t.Parallel()
	ca := certs.New(t, t.TempDir(), "authority")
	cert, key := ca.Sign("server")
	suCert, suKey := ca.Sign(harness.Superuser)
	replCert, replKey := ca.Sign(harness.Replication)
	c := harness.Start(t, harness.Options{
		Keepers: 3,
		Proxies: 1,
		Spec: asyncOnly.with(
			harness.Spec{"usePgrewind": true, "maxStandbyLag": 1 << 30, "pgParameters": harness.Parameters(map[string]string{
				"ssl": "on", "ssl_cert_file": cert, "ssl_key_file": key, "ssl_ca_file": ca.File,
			})},
		),
		BeforeStart: func(c *harness.Cluster) {
			c.ClientOptions = "sslmode=require sslcert=" + suCert + " sslkey=" + suKey
		},
		Keeper: func(k *harness.Keeper) {
			k.Flags = []string{
				"--pg-advertise-address=localhost", "--pg-sslmode=verify-full", "--pg-sslrootcert=" + ca.File,
				"--pg-su-auth-method=cert", "--pg-su-sslcert=" + suCert, "--pg-su-sslkey=" + suKey,
				"--pg-repl-auth-method=cert", "--pg-repl-sslcert=" + replCert, "--pg-repl-sslkey=" + replKey,
				"--pg-repl-passwordfile",
			}
		},
	})
	const certified = "select count(*) from pg_stat_replication r join pg_stat_ssl s using (pid) where s.ssl " +
		"and s.client_dn = '/CN=" + harness.Replication + "'"
	master, standbys := c.Roles()
	master.SQL().AwaitQuery(waitTimeout, certified, "2")
	master.SQL().Query("create table t (n int)")
	master.SQL().Query("insert into t values (1)")
	c.AwaitCaughtUp(waitTimeout, master, standbys...)

	// Without pgHBA every other role may log in by its password, also without TLS.
	uncertified := c.Proxies[0].SQL().With("")
	for want, s := range map[string]harness.Server{
		"pg_hba.conf rejects connection":      uncertified,
		"requires a valid client certificate": uncertified.TLS(),
	} {
		if err := s.Connect(waitTimeout); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the superuser's login with its password: got %v, want an error with %q", err, want)
		}
	}

	// The old master's diverged WAL is rewound, which requires the superuser's certificate to connect to
	// the new master.
	for _, k := range standbys {
		k.Freeze()
	}
	if _, err := master.SQL().Try(waitTimeout, "insert into t select generate_series(100, 500000)"); err != nil {
		t.Fatal(err)
	}
	master.KillBoth()
	for _, k := range standbys {
		k.Resume()
	}
	next := c.AwaitNewMaster(2*waitTimeout, master)
	next.SQL().Query("insert into t values (2)")
	mark := master.Mark()
	master.Start()
	c.AwaitHealthy(2*waitTimeout, 3)
	master.AwaitLog(waitTimeout, mark, "pg_rewind succeeded")
	next.SQL().AwaitQuery(waitTimeout, certified, "2")
	master.SQL().AwaitQuery(waitTimeout, "select string_agg(n::text, ',' order by n) from t", "1,2")

	next.SQL().Query("create role app login password 'app'")
	c.Patch(`{"pgHBA":["hostssl all all 127.0.0.1/32 md5"]}`)
	app := next.SQL().As("app", "app").With("")
	harness.Await(t, waitTimeout, "nobody comes in without TLS", func() (string, bool) {
		out, err := app.Try(waitTimeout, "select 1")
		return fmt.Sprint(out, err), err != nil && strings.Contains(err.Error(), "no pg_hba.conf entry")
	})
	app.TLS().AwaitQuery(waitTimeout, "select 1", "1")

	uncertified.As("app", "app").TLS().AwaitQuery(waitTimeout, "select 1", "1")
	for _, k := range c.Keepers {
		if k.Logged(0, "stolon-proxy") {
			t.Errorf("the log of %s tells of the proxy's own sessions", k.UID)
		}
	}

	before := servedSerial(t, master)
	ca.Sign("server")
	for _, k := range c.Keepers {
		harness.Await(t, waitTimeout, k.UID+" has the renewed certificate", func() (string, bool) {
			now := servedSerial(t, k)
			return now, now != before
		})
	}
	if err := os.Chmod(key, 0o644); err != nil {
		t.Fatal(err)
	}
	harness.Await(t, waitTimeout, "status tells of a key that PostgreSQL would not start with", func() (string, bool) {
		status := c.Ctl("status")
		return status, strings.Contains(status,
			"PostgreSQL would not start again with its TLS settings: private key file")
	})
}

// servedSerial returns the serial number of the instance's certificate.
func servedSerial(t *testing.T, k *harness.Keeper) string {
	t.Helper()
	conn, err := net.DialTimeout("tcp", "localhost:"+k.Port, waitTimeout)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	answer := make([]byte, 1)
	if _, err := conn.Write([]byte{0, 0, 0, 8, 4, 210, 22, 47}); err != nil { // SSLRequest
		t.Fatal(err)
	}
	if _, err := io.ReadFull(conn, answer); err != nil || answer[0] != 'S' {
		t.Fatalf("no TLS: %q, %v", answer, err)
	}
	secure := tls.Client(conn, &tls.Config{InsecureSkipVerify: true}) // only to see it
	if err := secure.Handshake(); err != nil {
		t.Fatal(err)
	}
	return secure.ConnectionState().PeerCertificates[0].SerialNumber.String()
}

// A certificate of an unknown authority is rejected, and no base backup is taken.
func TestBaseBackupRejectsUntrustedServer(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cert, key := certs.New(t, dir, "authority").Sign("server")
	other := certs.New(t, dir, "other")
	c := harness.Start(t, harness.Options{Keepers: 1, Spec: harness.FastSpec(harness.Spec{
		"pgParameters": harness.Parameters(map[string]string{"ssl": "on", "ssl_cert_file": cert, "ssl_key_file": key}),
	})})
	k := c.AddKeeper()
	k.Flags = []string{"--pg-sslmode=verify-ca", "--pg-sslrootcert=" + other.File}
	k.Start()
	k.AwaitLog(waitTimeout, 0, "certificate signed by unknown authority")
	if _, err := os.Stat(filepath.Join(k.PGDir(), "PG_VERSION")); err == nil {
		t.Error("the data of a server with a foreign certificate was copied")
	}
}

// Both passwords are changed while everything runs: no instance is restarted
// and a standby that loses its connection in between comes back.
func TestPasswordsAreChangedWhileRunning(t *testing.T) {
	t.Parallel()
	const newSU, newRepl = "a new 'öne", `another\ new: one`
	write := func(k *harness.Keeper, su, repl string) {
		for name, text := range map[string]string{"su": su, "repl": repl} {
			if err := os.WriteFile(filepath.Join(k.DataDir+"."+name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	// Whatever PostgreSQL is told to log, no password is in it.
	logEverything := harness.FastSpec(harness.Spec{
		"pgParameters": map[string]string{
			"log_statement":             "all",
			"log_min_duration_sample":   "0",
			"log_statement_sample_rate": "1",
		},
	})
	c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: logEverything, Keeper: func(k *harness.Keeper) {
		write(k, harness.SuperuserPassword, harness.ReplicationPassword)
		k.Flags = []string{
			"--pg-su-auth-method=scram-sha-256", "--pg-repl-auth-method=scram-sha-256",
			"--pg-su-passwordfile=" + k.DataDir + ".su", "--pg-repl-passwordfile=" + k.DataDir + ".repl",
		}
	}})
	master, standbys := c.Roles()
	pids := map[*harness.Keeper]int{}
	for _, k := range c.Keepers {
		pids[k] = k.Postmaster()
	}
	for _, k := range c.Keepers {
		k.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_hba_file_rules where auth_method = 'md5'", "0")
	}
	reconnect := func(su harness.Server) {
		t.Helper()
		const sender = "select count(*) from pg_stat_replication where state = 'streaming'"
		su.AwaitQuery(waitTimeout, sender, "2")
		su.Query("select pg_terminate_backend(pid) from pg_stat_replication")
		su.AwaitQuery(waitTimeout, sender, "2")
	}
	for _, k := range standbys {
		mark := k.Mark()
		write(k, newSU, newRepl)
		k.AwaitLog(waitTimeout, mark, "passwords have changed")
	}
	reconnect(master.SQL()) // the master's are still the old ones
	mark := master.Mark()
	write(master, newSU, newRepl)
	master.AwaitLog(waitTimeout, mark, "replication role updated")
	if out, err := master.SQL().Try(waitTimeout, "select 1"); err == nil {
		t.Errorf("the old password is still taken: %s", out)
	}
	c.Password = newSU
	reconnect(master.SQL())
	for k, pid := range pids {
		if got := k.Postmaster(); got != pid {
			t.Errorf("%s: the postmaster is %d, no longer %d", k.UID, got, pid)
		}
		for _, secret := range []string{newSU, newRepl} {
			if k.Logged(0, secret) {
				t.Errorf("the log of %s shows a password", k.UID)
			}
		}
	}

	// A keeper that missed the rotation recovers too.
	master.KillBoth()
	next := c.AwaitNewMaster(2*waitTimeout, master)
	master.Start()
	c.AwaitHealthy(2*waitTimeout, 3)
	reconnect(next.SQL())
}
