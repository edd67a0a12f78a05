//go:build integration

package integration

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lib/pq"

	"stolon/internal/event"
	"stolon/internal/mono"
	"stolon/tests/lib/certs"
	"stolon/tests/lib/harness"
)

// patchParameters changes pgParameters. A nil value removes the parameter. A rejected value needs --no-wait.
func patchParameters(t *testing.T, c *harness.Cluster, parameters map[string]any, flags ...string) {
	t.Helper()
	patch, err := json.Marshal(map[string]any{"pgParameters": parameters})
	must(t, err)
	c.Ctl(append([]string{"update", "--patch", string(patch)}, flags...)...)
}

// turnTLSOn enables TLS by a reload, and returns the key's path. Until the test ends, no instance may decline a
// client's request for TLS, after which a client with the default sslmode would log in in clear text.
func turnTLSOn(t *testing.T, c *harness.Cluster) (key string) {
	t.Helper()
	cert, key := certs.New(t, t.TempDir(), "authority").Sign("server")
	patchParameters(t, c, map[string]any{"ssl": "on", "ssl_cert_file": cert, "ssl_key_file": key})

	var clients sync.WaitGroup
	t.Cleanup(clients.Wait)
	for _, k := range c.Keepers {
		client := k.SQL().TLS()
		client.AwaitQuery(waitTimeout, "select 1", "1")
		clients.Go(func() {
			for mono.Sleep(t.Context(), 100*time.Millisecond) {
				if !errors.Is(client.Connect(waitTimeout), pq.ErrSSLNotSupported) {
					continue
				}
				// The driver returns the same error for the last message of a backend whose postmaster was killed.
				if ssl, _ := k.SQL().Try(waitTimeout, "show ssl"); ssl == "off" {
					t.Errorf("%s has declined TLS, and served a client in clear text", k.UID)
					return
				}
			}
		})
	}
	return key
}

// awaitDownForTLS waits until the keeper has failed to start PostgreSQL several times since the mark, and
// "stolonctl status" gives the cause and the remedy.
func awaitDownForTLS(t *testing.T, c *harness.Cluster, k *harness.Keeper, mark int, cause string) {
	t.Helper()
	advisesTLS := func(a event.Action) bool { return strings.Contains(a.Do, "weaker TLS") }
	harness.AwaitEvery(t, 500*time.Millisecond, 2*waitTimeout, k.UID+" stays down: "+cause, func() (string, bool) {
		if k.SQL().Connect(waitTimeout) == nil || strings.Count(k.Log()[mark:], cause) < 6 {
			return "it runs, or has made too few attempts", false
		}
		problems := c.Problems("status")
		hasRemedy := slices.ContainsFunc(problems, func(p event.Problem) bool {
			return strings.Contains(p.Text, k.UID) && slices.ContainsFunc(p.Remedy, advisesTLS)
		})
		return fmt.Sprint(problems), hasRemedy && strings.Contains(fmt.Sprint(problems), cause)
	})
}

// A reload accepts these values, and PostgreSQL only logs that it keeps its previous TLS settings.
func TestUpdateTakesBackTLSSettingsThatPreventAStart(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2})
	dir := t.TempDir()
	cert, key := filepath.Join(dir, "server.crt"), filepath.Join(dir, "server.key")
	named := fmt.Sprintf(`"ssl_cert_file": %q, "ssl_key_file": %q`, cert, key)
	before := c.Ctl("spec")

	for parameters, cause := range map[string]string{
		named:                      "could not load server certificate file",
		`"ssl_ca_file": "missing"`: "could not load root certificate file",
		`"ssl_ciphers": "none"`:    "cipher list",
	} {
		wantRefusal(t, c, cause, "update", "--patch", `{"pgParameters": {`+parameters+`}}`)
		if got := c.Ctl("spec"); got != before {
			t.Fatalf("after %s the spec is %s, want %s", parameters, got, before)
		}
	}

	// The same values are accepted once their files exist.
	certs.New(t, dir, "authority").Sign("server")
	c.Patch(`{"pgParameters": {` + named + `}}`)
	for _, k := range c.Keepers {
		k.SQL().TLS().AwaitQuery(waitTimeout, "show ssl_cert_file", cert)
	}
	c.AwaitResolved(waitTimeout, "status", event.BadCertificates)
}

// The cluster has one keeper, and so no healthy master while the spec is corrected (protocol.md K36).
func TestInstanceStaysDownInsteadOfWeakeningTLS(t *testing.T) {
	t.Parallel()
	type parameters = map[string]any
	missing := filepath.Join(t.TempDir(), "missing")
	authority := certs.New(t, t.TempDir(), "clients").File

	for name, tt := range map[string]struct {
		change, correction parameters
		cause              string
	}{
		"authority": {parameters{"ssl_ca_file": missing}, parameters{"ssl_ca_file": authority}, "root certificate file"},
		"revocation list": {
			parameters{"ssl_ca_file": authority, "ssl_crl_file": missing}, parameters{"ssl_crl_file": nil}, "revocation list",
		},
		"ciphers":      {parameters{"ssl_ciphers": "none"}, parameters{"ssl_ciphers": "HIGH"}, "cipher list"},
		"rejected ssl": {parameters{"ssl": "required"}, parameters{"ssl": "on"}, `parameter "ssl"`},
		"rejected protocol": {
			parameters{"ssl_min_protocol_version": "1.3"}, parameters{"ssl_min_protocol_version": "TLSv1.3"},
			`parameter "ssl_min_protocol_version"`,
		},
		"unknown name": {parameters{"ssl_crl": missing}, parameters{"ssl_crl": nil}, `parameter "ssl_crl"`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := harness.Start(t, harness.Options{Keepers: 1, Proxies: 1})
			k := c.Keepers[0]
			turnTLSOn(t, c)

			// The running instance keeps its TLS, and still applies other changes.
			tt.change["work_mem"] = "7MB"
			patchParameters(t, c, tt.change, "--no-wait")
			k.SQL().TLS().AwaitQuery(waitTimeout, "show work_mem", "7MB")

			mark := k.Mark()
			k.KillPostgres()
			awaitDownForTLS(t, c, k, mark, tt.cause)
			k.AwaitLog(waitTimeout, mark, "stays down instead of using weaker TLS")

			patchParameters(t, c, tt.correction)
			c.Proxies[0].SQL().TLS().AwaitQuery(2*waitTimeout, "select pg_is_in_recovery()", "false")
		})
	}
}

// The instance keeps running with its previous value, but could not start again (protocol.md K36).
func TestRejectedTLSParameterPostponesAnAutomaticRestart(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 1, Spec: harness.FastSpec(harness.Spec{"automaticPgRestart": true})})
	k := c.Keepers[0]
	turnTLSOn(t, c)
	before := k.Postmaster()

	patchParameters(t, c, map[string]any{"ssl_min_protocol_version": "1.3", "max_files_per_process": "900"}, "--no-wait")
	k.SQL().TLS().AwaitQuery(waitTimeout, "select count(*) from pg_settings where pending_restart", "1")
	harness.Consistently(t, 5*time.Second, "the instance keeps running", func() (string, bool) {
		return fmt.Sprint("postmaster ", k.Postmaster()), k.Postmaster() == before
	})

	patchParameters(t, c, map[string]any{"ssl_min_protocol_version": "TLSv1.3"})
	k.SQL().TLS().AwaitQuery(waitTimeout, "show max_files_per_process", "900")
}

// The key becomes unusable on all machines, which then restart. A parameter that waits for a restart is not at fault,
// so it is in effect afterwards (protocol.md K36).
func TestClusterStaysDownUntilItsKeyIsRepaired(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{
		"synchronousReplication": true,
	})})
	c.AwaitSynchronous(waitTimeout)
	key := turnTLSOn(t, c)
	patchParameters(t, c, map[string]any{"shared_preload_libraries": "auto_explain"})
	master, standby := pair(c)
	master.SQL().TLS().Query("create table rows as select 1 as n")

	must(t, os.Chmod(key, 0o644))
	for _, k := range []*harness.Keeper{standby, master} {
		mark := k.Mark()
		k.KillAllOfPostgres()
		awaitDownForTLS(t, c, k, mark, "group or world access")
	}
	master.Kill()
	mark := master.Mark()
	master.Start()
	awaitDownForTLS(t, c, master, mark, "group or world access")

	must(t, os.Chmod(key, 0o600))
	c.Proxies[0].SQL().TLS().AwaitQuery(3*waitTimeout, "select n from rows", "1")
	for _, k := range c.Keepers {
		k.SQL().TLS().AwaitQuery(2*waitTimeout, "show shared_preload_libraries", "auto_explain")
	}
}

// A failure of TLS says nothing about the data, so a former master keeps it (protocol.md K36).
func TestFormerMasterRejoinsWithItsDataOnceTLSIsCorrected(t *testing.T) {
	t.Parallel()
	causes := map[string]string{"ssl_ciphers": "cipher list", "ssl_min_protocol_version": "contains errors"}
	for name, cause := range causes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(harness.Spec{
				"usePgrewind": true, "maxStandbyLag": 1 << 30,
			})})
			old, successor := pair(c)
			turnTLSOn(t, c)
			patchParameters(t, c, map[string]any{name: "none", "work_mem": "7MB"}, "--no-wait")
			old.SQL().TLS().AwaitQuery(waitTimeout, "show work_mem", "7MB")
			c.AwaitCaughtUp(waitTimeout, old, successor)

			mark := old.Mark()
			old.KillAllOfPostgres()
			c.AwaitMaster(2*waitTimeout, successor)
			successor.SQL().TLS().Query("create table rows as select 1 as n")
			awaitDownForTLS(t, c, old, old.Mark(), cause)

			patchParameters(t, c, map[string]any{name: nil})
			old.SQL().TLS().AwaitQuery(2*waitTimeout, "select n from rows", "1")
			if old.Logged(mark, "pg_basebackup") {
				t.Error("the former master has taken a base backup")
			}
		})
	}
}

// The authority that was configured together with the missing certificate stays (protocol.md K36).
func TestInstanceFallsBackToItsPreviousCertificate(t *testing.T) {
	t.Parallel()
	ca := certs.New(t, t.TempDir(), "authority")
	cert, key := ca.Sign("server")
	c := harness.Start(t, harness.Options{Keepers: 1, Spec: harness.FastSpec(harness.Spec{
		"pgParameters": harness.Parameters(map[string]string{"ssl": "on", "ssl_cert_file": cert, "ssl_key_file": key}),
	})})
	k := c.Keepers[0]
	patchParameters(t, c, map[string]any{
		"ssl_cert_file": cert + ".missing", "ssl_key_file": key + ".missing", "ssl_ca_file": ca.File, "fsync": "onn",
	}, "--no-wait")
	k.SQL().TLS().AwaitQuery(waitTimeout, "show ssl_ca_file", ca.File)

	k.KillPostgres()
	const settings = "select current_setting('ssl_cert_file'), current_setting('ssl_ca_file'), current_setting('fsync')"
	k.SQL().TLS().AwaitQuery(2*waitTimeout, settings, cert+"|"+ca.File+"|on")
}
