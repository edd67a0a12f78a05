//go:build integration

package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/impostor"
)

const socketsInForce = "select setting || ' ' || pending_restart from pg_settings " +
	"where name = 'unix_socket_directories'"

// While the master's PostgreSQL is down, impostors take its port and its socket in /tmp.
func TestImpostorsGetNoPassword(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Spec: harness.FastSpec(nil), Keeper: func(k *harness.Keeper) {
		k.Flags = []string{"--pg-su-auth-method=scram-sha-256", "--pg-repl-auth-method=scram-sha-256"}
	}})
	master, standbys := c.Roles()
	enforced := strings.Contains(standbys[0].SQL().Query("show primary_conninfo"), "require_auth")
	if harness.MajorVersion(t) >= 16 && !enforced {
		t.Error("primary_conninfo lacks require_auth")
	}

	c.Ctl("pause") // so that the instance stays down, and the standby goes on connecting to it
	master.StopPostgres()
	socket := "/tmp/.s.PGSQL." + master.Port
	_ = os.Remove(socket) // unless PostgreSQL did
	onSocket := impostor.Listen(t, "unix", socket, impostor.Cleartext(), nil)
	onPort := impostor.Listen(t, "tcp", "127.0.0.1:"+master.Port, impostor.Cleartext(), nil)
	if err := os.WriteFile(socket+".lock", fmt.Appendf(nil, "%d\n/elsewhere\n", os.Getpid()), 0o600); err != nil {
		t.Fatal(err)
	}
	harness.Await(
		t,
		waitTimeout,
		"the standby's keeper and WAL receiver have reached the impostor",
		func() (string, bool) {
			all := strings.Join(onPort.Startups(), "\n")
			return all, strings.Contains(all, "stolon keeper") && strings.Contains(all, "stolon_"+c.DB(standbys[0]).UID)
		},
	)

	if got := onSocket.Startups(); len(got) > 0 {
		t.Errorf("the impostor on the socket received %q", got)
	}
	received := onPort.Received()
	if !enforced { // doc/operations/ssl.md: the WAL receiver can't refuse before libpq 16
		received = slices.DeleteFunc(received, func(s string) bool {
			return s == harness.ReplicationPassword+"\x00" || s == "IDENTIFY_SYSTEM\x00"
		})
	}
	if len(received) > 0 {
		t.Errorf("the impostor on the port received %q", received)
	}

	// The lock file doesn't keep PostgreSQL from starting.
	onPort.Close()
	c.Ctl("resume")
	master.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_stat_replication", "1")
	if got := master.SQL().Query(socketsInForce); !strings.HasSuffix(got, "/sockets false") {
		t.Errorf("sockets and pending restart: got %q, want only the private socket", got)
	}
}

func TestBaseBackupAndRewindSendNoPasswordToAnImpostor(t *testing.T) {
	t.Parallel()
	n := newNode(t, "a", postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
	n.initialise(cluster.NewConfig{Encoding: "UTF8", Locale: "C"})
	n.must(n.postmaster.Stop(short(t), postgresql.Fast))
	server := impostor.Listen(t, "tcp", "127.0.0.1:"+n.options.Port, impostor.Cleartext(), nil)
	from := postgresql.Source{Host: "127.0.0.1", Port: n.options.Port,
		User: "su", Password: "s3cret", Method: "md5"}

	if err := n.dataDir.Rewind(short(t), from, func(string) {}); err == nil {
		t.Error("rewound from an impostor")
	}
	if err := n.dataDir.BaseBackup(short(t), from, postgresql.BackupMetadata{}, nil); err == nil {
		t.Error("took a base backup of an impostor")
	}
	if len(server.Startups()) < 2 || len(server.Received()) > 0 {
		t.Errorf("the impostor got start-up packets %q, then %q", server.Startups(), server.Received())
	}
}

// The path of the data directory is too long for a socket, and there is no socket for clients.
func TestPrivateSocketWorksBelowALongPath(t *testing.T) {
	t.Parallel()
	n := newNode(t, strings.Repeat("x", 120)+",y", postgresql.Roles{Superuser: "su", Replication: "repl"}, "trust")
	n.initialise(cluster.NewConfig{Encoding: "UTF8", Locale: "C"})
	n.must(n.postmaster.Stop(short(t), postgresql.Fast))
	n.options.SocketDir = ""
	n.instance = n.another()

	n.start(nil)
	n.must(n.postmaster.Reload(short(t), n.config(nil)))

	n.must(n.client.ProbeConnection(short(t)))
	if got, want := n.query(socketsInForce), "../sockets false"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A keeper adopts an instance that has only 0.17's socket, and another authentication method.
func TestAdoptedInstanceKeepsItsSocketsUntilItRestarts(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 1,
		Spec:    harness.FastSpec(harness.Spec{"automaticPgRestart": true}),
		Keeper:  func(k *harness.Keeper) { k.Flags = []string{"--pg-su-auth-method=trust", "--pg-su-passwordfile"} },
	})
	k := c.Keepers[0]
	k.SQL().Query("set password_encryption = 'scram-sha-256'; " +
		"alter role " + harness.Superuser + " password $$" + c.Password + "$$")
	k.Kill()
	ourPostmaster(t, k)
	pid := k.Postmaster()

	k.Flags = []string{"--pg-socket-dir=none", "--pg-su-auth-method=scram-sha-256"}
	k.Start()
	c.Patch(`{"pgParameters": {"work_mem": "5MB"}}`)

	k.SQL().AwaitQuery(waitTimeout, "show work_mem", "5MB")
	k.SQL().AwaitQuery(waitTimeout, "select count(*) from pg_hba_file_rules where auth_method = 'trust'", "0")
	c.AwaitHealthy(waitTimeout, 1)
	if got := k.SQL().Query(socketsInForce); got != "/tmp false" || k.Postmaster() != pid {
		t.Errorf("sockets and pending restart: %q; postmaster %d, want %d", got, k.Postmaster(), pid)
	}
}

// libpq would prefer PGPASSWORD to the file that has the password of primaryConninfo.
func TestPasswordOfPrimaryConninfoPrevailsOverPGPASSWORD(t *testing.T) {
	t.Parallel()
	primary := externalPrimary(t, nil)
	c := standbyCluster(t, primary, 1, streaming(primary), nil)
	k := c.Keepers[0]
	k.Env = []string{"PGPASSWORD=another"}
	k.Stop()
	k.Start()

	primary.SQL().Query(insert(2))
	k.SQL().AwaitQuery(waitTimeout, allRows, "1,2")
	harness.Await(t, waitTimeout, "status shows the primary", func() (string, bool) {
		out := c.Ctl("status")
		return out, strings.Contains(out, "streaming, last heard")
	})

	// The postmaster keeps the variable if a keeper without it adopts the instance.
	k.Kill()
	k.Env = nil
	k.Start()
	c.Patch(`{"pgParameters": {"work_mem": "5MB"}}`)
	k.SQL().AwaitQuery(waitTimeout, "show work_mem", "5MB")
	k.SQL().Query("select pg_terminate_backend(pid) from pg_stat_wal_receiver")
	primary.SQL().Query(insert(3))
	k.SQL().AwaitQuery(waitTimeout, allRows, "1,2,3")
	if k.Logged(0, harness.ReplicationPassword) {
		t.Error("the password was logged")
	}
}

// PGPASSWORD reaches the restore command and the connection to the external primary, but not the
// connections within the cluster, whose password is another one.
func TestStandbyClusterFollowsWithPGPASSWORD(t *testing.T) {
	t.Parallel()
	external := harness.Start(t, harness.Options{Keepers: 1, Spec: harness.FastSpec(harness.Spec{
		"pgHBA": []string{"host replication external 127.0.0.1/32 md5"},
	})})
	primary := external.Keepers[0]
	primary.SQL().Query("create table rows as select 1 as n")
	primary.SQL().Query("create role external login replication password 'from-the-environment'")
	conninfo := "host=127.0.0.1 user=external port=" + primary.Port
	restore := filepath.Join(harness.PGBin(), "pg_basebackup") + " -w -D %d -c fast -d '" + conninfo + "'"

	c := harness.Start(t, harness.Options{
		Keepers: 2,
		Spec: harness.FastSpec(harness.Spec{
			"initMode": "pitr", "role": "standby", "pitrConfig": harness.Spec{"dataRestoreCommand": restore},
			"standbyConfig": harness.Spec{"standbySettings": harness.Spec{"primaryConninfo": conninfo}},
		}),
		Keeper: func(k *harness.Keeper) {
			k.Env = []string{"PGPASSWORD=from-the-environment", "PGTARGETSESSIONATTRS=read-write"}
		},
	})

	primary.SQL().Query("insert into rows values (2)")
	for _, k := range c.Keepers {
		k.SQL().AwaitQuery(waitTimeout, allRows, "1,2")
		if !k.Logged(0, "PGPASSWORD") || k.Logged(0, "from-the-environment") {
			t.Errorf("%s must log the name of the variable, and not its value", k.UID)
		}
	}
}
