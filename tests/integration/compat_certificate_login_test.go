//go:build integration

package integration

import (
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"testing"

	"stolon/internal/store"
	"stolon/internal/store/kv"
	"stolon/tests/lib/certs"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// The keepers are configured as doc/getting-started/upgrade.md describes for users of forks: only by variables, with
// the method cert for both users, the certificates in ~/.postgresql, and no password. Clients log in through a user
// name map, which survives an invalid successor, a failover, a rejoin and a base backup.
func TestCertificatesFromHomeWithUserNameMap(t *testing.T) {
	t.Parallel()
	c, ca := startWithCertificatesInHome(t)
	master, standbys := c.Roles()
	master.SQL().Query("create role app login; create table t (n int); insert into t values (1)")
	for _, k := range c.Keepers {
		k.WantLog("STKEEPER_PG_SU_CONNECTION_TYPE")
		servers.WriteFile(t, filepath.Join(k.PGDir(), "pg_ident.conf"), "clients operator app\n")
	}
	awaitLogin := func(server harness.Server, name string, want bool) {
		t.Helper()
		cert, key := ca.Sign(name)
		client := server.As("app", "").With("sslmode=require sslcert=" + cert + " sslkey=" + key)
		harness.Await(t, waitTimeout, fmt.Sprintf("%s may log in: %t", name, want), func() (string, bool) {
			err := client.Connect(waitTimeout)
			rejected := err != nil && strings.Contains(err.Error(), "certificate authentication failed")
			return fmt.Sprint(err), (want && err == nil) || (!want && rejected)
		})
	}
	proxy := c.Proxies[0].SQL()

	c.Patch(`{"pgHBA":["hostssl all app 127.0.0.1/32 cert map=clients"]}`)
	awaitLogin(proxy, "operator", true)
	c.Patch(`{"pgIdent":["clients /^web[0-9]$ app"]}`)
	awaitLogin(proxy, "web1", true)
	awaitLogin(proxy, "operator", false)

	mark := c.Sentinels[0].Mark()
	dropPgIdentAs017(t, c)
	c.Sentinels[0].AwaitLog(waitTimeout, mark, "had left them out: pgIdent")
	awaitLogin(proxy, "web2", true)

	// An invalid line doesn't keep a revoked mapping in effect.
	c.Patch(`{"pgIdent":["clients /^web[0-9]$ app","clients batch app"]}`)
	awaitLogin(proxy, "batch", true)
	c.Ctl("update", "--no-wait", "--patch", `{"pgIdent":["clients /(batch app","clients /^web[0-9]$ app"]}`)
	c.AwaitProblem(waitTimeout, "status", `pgIdent: PostgreSQL refuses "clients /(batch app"`)
	awaitLogin(proxy, "batch", false)
	c.AwaitHealthy(waitTimeout, 3)
	c.AwaitCaughtUp(waitTimeout, master, standbys...)
	master.KillBoth()
	next := c.AwaitNewMaster(2*waitTimeout, master)
	awaitLogin(proxy, "web3", true)
	awaitLogin(proxy, "batch", false)
	next.SQL().Query("insert into t values (2)")

	master.Start()
	c.AwaitHealthy(2*waitTimeout, 3)
	master.SQL().AwaitQuery(waitTimeout, "select sum(n) from t", "3")
	next.SQL().AwaitQuery(waitTimeout,
		"select count(*) from pg_stat_replication join pg_stat_ssl using (pid) where client_dn is not null", "2")
	awaitLogin(master.SQL(), "web4", true)

	// The base backup has both the valid lines and the operator's file.
	before := c.DB(master).UID
	c.Ctl("reinit", master.UID, "--yes")
	c.AwaitHealthy(2*waitTimeout, 3)
	if c.DB(master).UID == before {
		t.Fatalf("%s still has DB %s after its reinit", master.UID, before)
	}
	awaitLogin(master.SQL(), "web4", true)

	c.Patch(`{"pgIdent":null}`)
	for _, k := range c.Keepers {
		awaitLogin(k.SQL(), "operator", true)
		awaitLogin(k.SQL(), "web5", false)
	}
}

// startWithCertificatesInHome starts a cluster whose only role is named like the user who runs the keepers.
func startWithCertificatesInHome(t *testing.T) (*harness.Cluster, *certs.Authority) {
	t.Helper()
	owner, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	ca := certs.New(t, t.TempDir(), "authority")
	serverCert, serverKey := ca.Sign("server")
	cert, key := ca.Sign(owner.Username)

	home := t.TempDir()
	dir := filepath.Join(home, ".postgresql")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for name, from := range map[string]string{"root.crt": ca.File, "postgresql.crt": cert, "postgresql.key": key} {
		if err := os.Link(from, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}

	parameters := harness.Parameters(map[string]string{
		"ssl": "on", "ssl_cert_file": serverCert, "ssl_key_file": serverKey, "ssl_ca_file": ca.File,
	})
	return harness.Start(t, harness.Options{
		Keepers: 3,
		Proxies: 1,
		Spec:    harness.FastSpec(harness.Spec{"usePgrewind": true, "pgParameters": parameters}),
		BeforeStart: func(c *harness.Cluster) {
			c.ClientOptions = "user=" + owner.Username + " sslmode=require sslcert=" + cert + " sslkey=" + key
		},
		Keeper: func(k *harness.Keeper) {
			k.FlagsInEnv = true
			k.Flags = []string{
				"--pg-su-auth-method=cert", "--pg-su-username=" + owner.Username, "--pg-su-passwordfile",
				"--pg-repl-auth-method=cert", "--pg-repl-username=" + owner.Username, "--pg-repl-passwordfile",
			}
			k.Env = []string{"HOME=" + home, "STKEEPER_PG_SU_CONNECTION_TYPE=hostssl"}
		},
	}), ca
}

// dropPgIdentAs017 writes the cluster data as a program of 0.17 would, which doesn't know pgIdent.
func dropPgIdentAs017(t *testing.T, c *harness.Cluster) {
	t.Helper()
	c.AwaitHealthy(waitTimeout, 3)
	cd := c.Data()
	cd.Cluster.Spec.PGIdent = nil
	for _, db := range cd.DBs {
		db.Spec.PGIdent = nil
	}
	write := kv.Op{Key: c.Store.Raw().ClusterDataKey(), Value: store.Encode(cd)}
	if _, err := c.Store.Raw().Commit(t.Context(), nil, []kv.Op{write}); err != nil {
		t.Fatal(err)
	}
}
