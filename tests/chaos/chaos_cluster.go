package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"stolon/tests/lib/certs"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// The roles of the clients. Their password never changes.
const (
	appRole        = "app"   // an ordinary user, for the clients and the workloads
	adminRole      = "admin" // a superuser
	clientPassword = "secret"
)

// A chaosCluster is a site with the cluster that was drawn, and its clients.
type chaosCluster struct {
	*site
	t       *recorder
	choices choices
	clients *clients
	// usualRate is the commitRate before the first event. It is 0 if the cluster began as a standby cluster.
	usualRate float64
	// primary is the server that a standby cluster follows. It is nil for other clusters, and after a promotion.
	primary *externalPrimary
	// peers is nil without logical replication.
	peers *harness.LogicalPeers
	// tablespace is a path at which each host has a directory of its own; "" for none.
	tablespace string
	// lostEarlier has the rows whose loss has been judged.
	lostEarlier map[int]bool
	// cooldowns has the effects of the events for which the master has moved. Some forbid another move (failover.md).
	cooldowns []effect
	// ctlLogLength is the length of the log that all runs of stolonctl share.
	ctlLogLength int
	// journal has the steps of the trials and the changes of the status, for the saved logs.
	journal strings.Builder
}

// An externalPrimary is PostgreSQL without stolon.
type externalPrimary struct {
	harness.Server
	dataDir string
}

func (cl *chaosCluster) logf(format string, args ...any) {
	fmt.Fprintf(&cl.journal, "%s %s\n", time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

// start creates the cluster, its tables and its clients.
func (cl *chaosCluster) start() {
	c := cl.choices
	cl.logf("%s", c.describe(clusterDimensions))
	bin := os.Getenv("PGBIN_" + c[dimPostgres])
	if bin == "" {
		cl.t.Fatalf("PGBIN_%s names no directory with PostgreSQL's programs; ./test chaos sets it", c[dimPostgres])
	}
	os.Setenv("PGBIN", bin)

	store := servers.Etcd
	if c[dimStore] == "consul" {
		store = servers.Consul
	}
	cl.site = newHosts(cl.t, c.number(dimKeepers))
	cl.addVolumes()
	cl.startStore(store)
	for _, machine := range cl.machines {
		machine.Flush() // otherwise Consul doesn't start after a cut that closely follows its first start
	}
	if c.isOn(dimTablespace) {
		cl.tablespace = cl.t.TempDir()
		for i := range cl.places {
			cl.places[i] = cl.places[i].WithMount(cl.newVolume(i), cl.tablespace)
		}
	}
	if c.isOn(dimArchive) {
		cl.archive = harness.NewArchive(cl.t)
	}

	cl.prepareKeeper = cl.configureKeeper
	cl.manager = startStolon(cl.site, cl.spec())
	if c.isOn(dimTLS) {
		cl.ClientOptions = "sslmode=require"
	}
	cl.manager.awaitHealthy()
	cl.recordRoles()
	cl.createSchema()
	cl.startLogicalPeers()
	cl.clients = startClients(cl)
	if cl.primary == nil {
		cl.awaitCommits()
		time.Sleep(rateWindow)
		cl.usualRate = cl.commitRate(time.Now())
	}
}

// spec returns the cluster spec, with the default timeouts. For a standby cluster it starts the primary.
func (cl *chaosCluster) spec() harness.Spec {
	c := cl.choices
	parameters := cl.parameters()
	spec := harness.Spec{
		"initMode": "existing", "existingConfig": harness.Spec{"keeperUID": "keeper0"}, "mergePgParameters": false,
		"pgHBA":       []string{"host all all all md5"},
		"usePgrewind": c.isOn(dimRewind), "maxRetainedWal": c.number(dimRetention), "pgParameters": parameters,
	}
	switch least, most := c.synchronousStandbys(); {
	case most == 0:
		spec["synchronousReplication"] = false
	case least > 0: // a minimum of 0 is the default of a new cluster
		spec["synchronousReplication"] = true
		spec["minSynchronousStandbys"] = least
		spec["maxSynchronousStandbys"] = most
	}
	if c.isOn(dimDirect) {
		spec["directClients"] = true
	}
	if c[dimMaxLag] == "1GB" {
		spec["maxStandbyLag"] = 1 << 30
	}
	if !c.isStandbyCluster() {
		return spec
	}

	cl.primary = cl.startPrimary(parameters)
	conninfo := fmt.Sprintf("host=%s port=%s user=%s password=%s",
		cl.primary.Host, cl.primary.Port, harness.Replication, harness.ReplicationPassword)
	backUp := fmt.Sprintf("%s -D %%d -c fast -d '%s'", filepath.Join(harness.PGBin(), "pg_basebackup"), conninfo)
	standbyConfig := harness.Spec{"standbySettings": harness.Spec{"primaryConninfo": conninfo}}
	if c.isOn(dimArchive) {
		standbyConfig["archiveRecoverySettings"] = harness.Spec{"restoreCommand": restoreCommand(cl.archive)}
	}
	delete(spec, "existingConfig")
	spec["initMode"] = "pitr"
	spec["pitrConfig"] = harness.Spec{"dataRestoreCommand": backUp}
	spec["role"] = "standby"
	spec["standbyConfig"] = standbyConfig
	return spec
}

func (cl *chaosCluster) parameters() map[string]string {
	c := cl.choices
	p := map[string]string{
		"max_connections":           "60",
		"max_prepared_transactions": "20",
		"max_wal_size":              "128MB",
		"min_wal_size":              "32MB",
		"shared_buffers":            "32MB",
		"wal_compression":           c[dimCompression],
	}
	if c.number(dimRetention) > 0 {
		p["wal_keep_size"] = "0"
	} else if c.isOn(dimRewind) {
		p["wal_keep_size"] = "256MB" // otherwise a replaced master removes the WAL that pg_rewind reads
	}
	if c.isOn(dimLogical) {
		p["wal_level"] = "logical"
	}
	if c.isOn(dimRemoteApply) {
		p["synchronous_commit"] = "remote_apply"
	}
	if c.isOn(dimArchive) {
		p["archive_mode"] = c[dimArchive]
		p["archive_command"] = cl.archive.ArchiveCommand()
		p["archive_timeout"] = "5s"
		p["restore_command"] = restoreCommand(cl.archive)
	}
	if c.isOn(dimTLS) {
		p["ssl"] = on
		p["ssl_cert_file"], p["ssl_key_file"] = certs.New(cl.t, cl.t.TempDir(), "authority").Sign("server")
	}
	return p
}

// configureKeeper gives a keeper its own password files, and the first one the data.
func (cl *chaosCluster) configureKeeper(k *harness.Keeper) {
	cl.writePasswords(k, harness.SuperuserPassword, harness.ReplicationPassword)
	k.Flags = append(slices.Clone(k.Flags), "--pg-su-passwordfile="+cl.passwordFile(k, "su"),
		"--pg-repl-passwordfile="+cl.passwordFile(k, "repl"))
	if cl.choices.isOn(dimTLS) {
		k.Flags = append(k.Flags, "--pg-sslmode=require")
	}
	if k == cl.Keepers[0] && cl.primary == nil {
		cl.initdb(k.PGDir())
	}
}

// passwordFile returns a path that no power cut affects.
func (cl *chaosCluster) passwordFile(k *harness.Keeper, role string) string {
	return filepath.Join(cl.Dir, k.UID+"."+role)
}

func (cl *chaosCluster) writePasswords(k *harness.Keeper, superuser, replication string) {
	for role, password := range map[string]string{"su": superuser, "repl": replication} {
		path := cl.passwordFile(k, role)
		if err := os.Rename(servers.WriteFile(cl.t, path+".new", password), path); err != nil {
			cl.t.Fatal(err)
		}
	}
}

// initdb creates a data directory with all roles. A keeper can't do that, because the spec has no segment size.
func (cl *chaosCluster) initdb(dir string) {
	passwordFile := servers.WriteFile(cl.t, filepath.Join(cl.t.TempDir(), "password"), harness.SuperuserPassword)
	cl.runProgram("", "initdb", "-D", dir, "--no-sync", "--no-locale", "--encoding=UTF8", "--auth=md5",
		"--wal-segsize="+cl.choices[dimSegment], "-U", harness.Superuser, "--pwfile="+passwordFile)

	roles := fmt.Sprintf("create role %s login replication password '%s'\n", harness.Replication,
		harness.ReplicationPassword)
	roles += fmt.Sprintf("create role %s login superuser password '%s'\n", adminRole, clientPassword)
	roles += fmt.Sprintf("create role %s login password '%s' in role pg_execute_server_program\n", appRole, clientPassword)
	cl.runProgram(roles, "postgres", "--single", "-D", dir, "-c", "exit_on_error=on", "postgres")
}

// runProgram runs a program of PostgreSQL, which must succeed.
func (cl *chaosCluster) runProgram(stdin, name string, args ...string) {
	cmd := exec.Command(filepath.Join(harness.PGBin(), name), args...)
	cmd.Stdin = strings.NewReader(stdin)
	if out, err := cmd.CombinedOutput(); err != nil {
		cl.t.Fatalf("%s: %v\n%s", name, err, out)
	}
}

// startPrimary starts the primary of a standby cluster at a place that no fault affects.
func (cl *chaosCluster) startPrimary(parameters map[string]string) *externalPrimary {
	dir := filepath.Join(cl.t.TempDir(), "primary")
	cl.initdb(dir)
	servers.WriteFile(cl.t, filepath.Join(dir, "pg_hba.conf"), "host all all all md5\nhost replication all all md5\n")

	at := cl.network.Place("primary")
	if cl.tablespace != "" {
		at = at.WithMount(cl.t.TempDir(), cl.tablespace)
	}
	port := servers.Port(cl.t)
	args := []string{
		filepath.Join(harness.PGBin(), "postgres"), "-D", dir, "-h", at.Address, "-p", strconv.Itoa(port), "-k", "",
	}
	for name, value := range parameters {
		args = append(args, "-c", name+"="+value)
	}
	args = append(args, "-c", "wal_keep_size=512MB") // the standby cluster has no slot; the last value applies
	args = append(args, "-c", "wal_log_hints=on")    // restored data keeps this until its first clean shutdown (K37)
	servers.StartProgramAt(cl.t, at, args...)

	server := &externalPrimary{harness.ServerAt(cl.t, port, adminRole).As(adminRole, clientPassword), dir}
	server.Host = at.Address
	// Unlike a kill, this frees the shared memory. It fails if a promotion has stopped the primary.
	stop := exec.Command(filepath.Join(harness.PGBin(), "pg_ctl"), "stop", "-D", dir, "-m", "immediate")
	cl.t.Cleanup(func() { _ = stop.Run() })
	server.AwaitQuery(timeout, "select 1", "1")
	return server
}

// source returns a superuser's client of the instance that accepts writes: the master, or the external primary.
func (cl *chaosCluster) source() harness.Server {
	if cl.primary != nil {
		return cl.primary.Server
	}
	return asAdmin(cl.master().SQL())
}

func asAdmin(s harness.Server) harness.Server { return s.As(adminRole, clientPassword) }
func asApp(s harness.Server) harness.Server   { return s.As(appRole, clientPassword) }

func (cl *chaosCluster) createSchema() {
	statements := []string{
		"create extension amcheck",
		"alter database postgres owner to " + appRole,
	}
	if cl.tablespace != "" {
		statements = append(statements,
			fmt.Sprintf("create tablespace apart owner %s location '%s'", appRole, cl.tablespace),
			"alter role "+appRole+" set default_tablespace = apart")
	}
	for _, statement := range statements {
		cl.mustRun(cl.source(), statement)
	}
	cl.mustRun(asApp(cl.source()), "create table written (n int primary key); "+createBulkTable)
}

// mustRun is like Server.Query, with a timeout that suits large statements.
func (cl *chaosCluster) mustRun(server harness.Server, statement string) string {
	rows, err := server.Try(recoveryLimit, statement)
	if err != nil {
		cl.t.Fatalf("%s: %.100s: %v", server.Host, statement, err)
	}
	return rows
}

// freeSpace removes what a trial that began at that time has left. All instances must have caught up.
func (cl *chaosCluster) freeSpace(began time.Time) {
	cl.mustRun(asApp(cl.source()), "drop table bulk; "+createBulkTable)

	var obsolete []string
	for _, k := range cl.Keepers {
		obsolete = append(obsolete, asideDirectories(k)...)
	}
	if cl.choices.isOn(dimArchive) {
		segments, _ := filepath.Glob(cl.archive.Path("wal/" + anySegment)) // a valid pattern
		for _, path := range segments {
			if info, err := os.Stat(path); err == nil && info.ModTime().Before(began) {
				obsolete = append(obsolete, path)
			}
		}
	}
	for _, path := range obsolete {
		os.RemoveAll(path)
	}
}

// asideDirectories returns the data directories that base backups have replaced.
func asideDirectories(k *harness.Keeper) []string {
	dirs, _ := filepath.Glob(k.PGDir() + ".aside*") // a valid pattern
	return dirs
}
