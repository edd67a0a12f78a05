//go:build integration

package integration

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"stolon/tests/lib/certs"
	"stolon/tests/lib/harness"
)

const (
	sessionUsesTLS = "select ssl from pg_stat_ssl where pid = pg_backend_pid()"
	standbysUseTLS = "select count(*) from pg_stat_replication join pg_stat_ssl using (pid) where ssl"
	protections    = `select current_setting('data_checksums'), current_setting('ssl'),
		(select string_agg(distinct left(rolpassword, 3), ',') from pg_authid)`
)

func TestNewClusterHasSCRAMChecksumsAndTLS(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
		"synchronousReplication": nil, "usePgrewind": true,
	})})
	c.AwaitSynchronous(waitTimeout)
	master, standby := pair(c)
	proxy := c.Proxies[0].SQL()
	proxy.Query("create user app password 'app'")
	proxy.AwaitQuery(waitTimeout, protections, "on|on|SCR")
	proxy.AwaitQuery(waitTimeout, standbysUseTLS, "1")

	if value, isSet := c.Data().Cluster.Spec.PGParameters["huge_pages"]; isSet {
		t.Errorf("the spec has the huge_pages of initdb's servers: %s", value)
	}

	// TLS is not required, and a role with an MD5 hash can be imported.
	proxy.Query("set password_encryption = md5; create user imported password 'imported'")
	for _, role := range []string{"app", "imported"} {
		proxy.As(role, role).AwaitQuery(waitTimeout, sessionUsesTLS, "false")
		proxy.As(role, role).TLS().AwaitQuery(waitTimeout, sessionUsesTLS, "true")
	}
	bound := proxy.As("app", "app").TLS().With("channel_binding=require").ConnInfo()
	psql := exec.Command(filepath.Join(harness.PGBin(), "psql"), "-Xc", "select", bound)
	if out, err := psql.CombinedOutput(); err != nil {
		t.Errorf("a login with channel binding: %v: %s", err, out)
	}

	// Clients with TLS get through a failover, and an instance without a certificate gets another one.
	writer := harness.StartWriter(proxy.TLS())
	writer.AwaitRows(t, waitTimeout, 10)
	master.KillBoth()
	c.AwaitMaster(2*waitTimeout, standby)
	for _, name := range []string{"server.crt", "server.key"} {
		must(t, os.Remove(filepath.Join(standby.PGDir(), name)))
	}
	master.Start()
	c.AwaitHealthy(2*waitTimeout, 2)
	master.SQL().TLS().AwaitQuery(waitTimeout, sessionUsesTLS, "true")
	writer.AwaitRows(t, waitTimeout, 10)
	writer.Stop()
	writer.WantAll(t, standby.SQL().TLS())
}

// A keeper that root has started with setpriv or "su -m" has root's HOME.
func TestStandbyUsesTLSDespiteAnUnreadableHome(t *testing.T) {
	t.Parallel()
	home := filepath.Join(t.TempDir(), "home")
	must(t, os.Mkdir(home, 0))
	c := harness.Start(t, harness.Options{Keepers: 2, Keeper: func(k *harness.Keeper) {
		k.Env = []string{"HOME=" + home}
	}})
	master, _ := pair(c)
	master.SQL().AwaitQuery(waitTimeout, standbysUseTLS, "1")
}

// The keeper's user has certificates in ~/.postgresql for other servers.
func TestStandbyUsesTLSDespiteUnrelatedCertificates(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	dir := filepath.Join(home, ".postgresql")
	must(t, os.Mkdir(dir, 0o700))
	unrelated := certs.New(t, dir, "unrelated")
	cert, _ := unrelated.Sign("somebody") // without its key, this one fails the handshake too
	must(t, os.Rename(unrelated.File, filepath.Join(dir, "root.crt")))
	must(t, os.Rename(cert, filepath.Join(dir, "postgresql.crt")))

	parameters := harness.Parameters(map[string]string{"log_connections": "on"})
	spec := harness.FastSpec(harness.Spec{"pgParameters": parameters})
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: spec, Keeper: func(k *harness.Keeper) {
		k.Env = []string{"HOME=" + home}
	}})
	master, _ := pair(c)

	// The base backup, the WAL receiver and the standby's keeper log in as this user.
	login := regexp.MustCompile(`connection authorized: user=` + harness.Replication + `\b.*`)
	logins := login.FindAllString(master.Log(), -1)
	if len(logins) < 2 {
		t.Fatalf("got the logins %q, want at least those of a base backup and a WAL receiver", logins)
	}
	for _, line := range logins {
		if !strings.Contains(line, "SSL enabled") {
			t.Errorf("a login without TLS: %s", line)
		}
	}
}

func TestNewClusterKeepsWhatItsSpecSays(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1, Spec: harness.FastSpec(harness.Spec{
		"newConfig":    harness.Spec{"dataChecksums": false},
		"pgParameters": harness.Parameters(map[string]string{"ssl": "off", "password_encryption": "md5"}),
	})})
	k := c.Keepers[0]
	want := "off|off|md5"
	if harness.MajorVersion(t) >= 18 {
		want = "on|off|md5"
	}
	k.SQL().AwaitQuery(waitTimeout, protections, want)

	// A backup from before TLS was turned on has no certificate.
	archive := harness.NewArchive(t)
	patchParameters(t, c, map[string]any{"archive_mode": "on", "archive_command": archive.ArchiveCommand()})
	k.Restart()
	c.AwaitHealthy(waitTimeout, 1)
	k.SQL().Query("create table t as select 1 as n")
	backup := archive.BackUp(k)
	patchParameters(t, c, map[string]any{"ssl": "on"})
	k.SQL().TLS().AwaitQuery(waitTimeout, sessionUsesTLS, "true")

	restored := harness.Start(t, harness.Options{Keepers: 1, Spec: harness.FastSpec(harness.Spec{
		"initMode": "pitr", "pitrConfig": backup, "pgParameters": harness.Parameters(map[string]string{"ssl": "on"}),
	})})
	restored.Keepers[0].SQL().TLS().AwaitQuery(waitTimeout, "select n from t", "1")
}
