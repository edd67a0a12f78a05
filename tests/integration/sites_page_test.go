//go:build integration

package integration

import (
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

const (
	shopPassword = "change me"
	allOrders    = "select string_agg(item || '=' || quantity, ' ' order by item) from orders"
)

// A pageSite is a cluster that stands for the machines of one site. Its directory stands for /etc/stolon,
// /opt/stolon and /root.
type pageSite struct {
	*harness.Cluster
	dir string
	// exports are the blocks that have set variables in the operator's shell.
	exports string
}

// A sitesReader follows the page on two sites, block by block. It replaces only the names of hosts, users and paths,
// and the values that an operator copies from an output. It does itself what Ansible and systemd would do.
type sitesReader struct {
	t      *testing.T
	blocks []pageBlock // those that are left
	home   string
	a, b   *pageSite
	// closedPort stands for a machine that is down, rescuePort for the port of an instance that is started by hand.
	closedPort, rescuePort string
	snapshot, token        string
	// oldData is the data directory of site A's last master before the site was brought back.
	oldData string
}

// The test runs every block of the procedures in doc/operations/sites.md. With -v it prints the outputs.
func TestTwoSitesAsDocumented(t *testing.T) {
	t.Parallel()
	harness.RequireProgram(t, "jq")
	harness.RequireProgram(t, "openssl")
	r := &sitesReader{
		t: t, home: t.TempDir(), blocks: pageBlocks(t, "doc/operations/sites.md"),
		closedPort: strconv.Itoa(servers.Port(t)), rescuePort: strconv.Itoa(servers.Port(t)),
	}

	r.install()
	r.setUp()
	r.loseSiteA()
	r.failOver()
	comparison := r.rescue()
	r.bringBack()
	r.swap()
	r.rescueFromOldData(comparison)
	r.wantNoBlocksLeft()
}

func (r *sitesReader) wantNoBlocksLeft() {
	r.t.Helper()
	if len(r.blocks) > 0 {
		r.t.Fatalf("the test has not run this block:\n%s", r.blocks[0].commands)
	}
}

// install starts site A with some orders, and site B as an empty cluster.
func (r *sitesReader) install() {
	r.shell("mkdir ~/cluster && cp "+repositoryPath("examples/ansible/inventory.yml")+" ~/cluster/", nil)
	r.a = r.runPlaybook("cluster", "db1")
	r.shell(r.next("~/cluster-b/secrets").commands, nil)
	r.next("ansible-playbook -i ~/cluster-b/inventory.yml")
	r.b = r.runPlaybook("cluster-b", "db4")
	r.shell("cmp ~/cluster{,-b}/secrets/replication.password", nil)

	r.next("src=examples/sites dest=/opt/stolon/")
	for _, s := range []*pageSite{r.a, r.b} {
		s.AwaitHealthy(4*waitTimeout, 2)
		r.installScripts(s)
	}

	r.a.Proxies[0].SQL().Query("create role shop login password '" + shopPassword + "'")
	r.a.Proxies[0].SQL().Query("create database shop owner shop")
	asShop(r.a.Proxies[0].SQL()).Query(`
		create table orders (id int generated always as identity primary key, item text, quantity int);
		insert into orders (item, quantity) values ('apples', 1), ('bread', 1), ('cheese', 1), ('dates', 1)`)
}

// runPlaybook starts a new cluster as the playbook does for the inventory in that directory. The role's own scripts
// create the secrets that are missing, and sign the certificates of the machine.
func (r *sitesReader) runPlaybook(directory, machine string) *pageSite {
	r.shell(`
		mkdir -p ~/$directory/secrets && cd ~/$directory/secrets
		for secret in ca.key ca.crt superuser.password replication.password; do
			[ -e $secret ] || sh "$files/create-secret" $secret
		done
		sed "s/subject=postgres/subject=$superuser/" "$files/sign" >~/sign
		sh ~/sign ca 60 $machine DNS:localhost,IP:127.0.0.1 postgres superuser
		cp ca.crt $machine`,
		[]string{
			"directory=" + directory, "machine=" + machine, "superuser=" + harness.Superuser,
			"files=" + repositoryPath("examples/ansible/roles/stolon/files"),
		})

	s := r.newSite(filepath.Join(directory, "secrets", machine))
	tls := filepath.Join(s.dir, "tls")
	s.Ctl("init", "--yes", "--file", s.WriteSpec(harness.Spec{
		"initMode": "new", "synchronousReplication": true, "usePgrewind": true,
		"pgHBA": []string{"hostssl all all 127.0.0.0/24 scram-sha-256"},
		"pgParameters": harness.Parameters(map[string]string{
			"ssl": "on", "ssl_cert_file": tls + "/postgres.crt", "ssl_key_file": tls + "/postgres.key",
			"ssl_ca_file": tls + "/ca.crt", "password_encryption": "scram-sha-256",
		}),
	}))
	s.start()
	return s
}

// installScripts copies examples/sites to the site. It also installs the packages' superuser.env and stolon-psql, with
// the site's paths, port and superuser.
func (r *sitesReader) installScripts(s *pageSite) {
	r.shell(`
		cp -r "$examples/sites" "$site"
		sed "s|/etc/stolon|$site|g; s|PGPORT=5432|PGPORT=$port|; s|PGUSER=postgres|PGUSER=$superuser PGDATABASE=postgres|" \
			"$examples/packaging/superuser.env" >"$site/superuser.env"
		sed "s|/usr/share/stolon|$site|" "$examples/packaging/stolon-psql" >"$site/stolon-psql"`,
		[]string{
			"examples=" + repositoryPath("examples"), "site=" + s.dir, "port=" + s.Proxies[0].Port,
			"superuser=" + harness.Superuser,
		})
}

// newSite returns a site whose processes are configured as by the playbook, but not started.
func (r *sitesReader) newSite(certificates string) *pageSite {
	s := &pageSite{Cluster: harness.New(r.t), dir: r.t.TempDir()}
	tls := filepath.Join(s.dir, "tls")
	if err := os.Symlink(filepath.Join(r.home, certificates), tls); err != nil {
		r.t.Fatal(err)
	}
	s.ClientOptions = fmt.Sprintf("sslmode=require sslcert=%[1]s/superuser.crt sslkey=%[1]s/superuser.key", tls)

	const storeTimeout = "--store-timeout=5s"
	s.AddSentinel("").Flags = []string{storeTimeout}
	s.AddProxy().Flags = []string{storeTimeout}
	for range 2 {
		k := s.AddKeeper()
		k.Env = []string{"PATH=" + harness.PGBin() + ":" + os.Getenv("PATH")}
		k.Flags = []string{
			storeTimeout, "--pg-advertise-address=localhost", "--pg-sslmode=verify-full",
			"--pg-sslrootcert=" + tls + "/ca.crt", "--pg-repl-auth-method=scram-sha-256", "--pg-su-auth-method=cert",
			"--pg-su-sslcert=" + tls + "/superuser.crt", "--pg-su-sslkey=" + tls + "/superuser.key",
		}
	}
	return s
}

func (s *pageSite) start() {
	s.Sentinels[0].Start()
	s.Proxies[0].Start()
	for _, k := range s.Keepers {
		k.Start()
	}
}

func asShop(s harness.Server) harness.Server {
	return s.As("shop", shopPassword).TLS().With("dbname=shop")
}

// awaitOrders waits until every instance of the site has exactly these orders.
func (s *pageSite) awaitOrders(want string) {
	for _, k := range s.Keepers {
		asShop(k.SQL()).AwaitQuery(waitTimeout, allOrders, want)
	}
}

// awaitSlot waits until the slot for the other site is in use ("true"), unused ("false") or absent ("").
func (s *pageSite) awaitSlot(active string) {
	s.Proxies[0].SQL().AwaitQuery(waitTimeout,
		"select active from pg_replication_slots where slot_name = 'stolon_other_site'", active)
}

func (r *sitesReader) setUp() {
	r.run("host=db4,db5,db6")
	r.run("host=db1,db2,db3")
	r.run(`["other_site"]`)
	r.run("standby-spec", "created cluster")
	r.run("stolonctl wait", ": healthy.", "; streaming")
	r.run("pg_replication_slots", "stolon_other_site | t")
	r.deleteEmptyCluster()
	r.b.awaitOrders("apples=1 bread=1 cheese=1 dates=1")
}

// deleteEmptyCluster runs the next block for each keeper of site B, which must then have no data set aside.
func (r *sitesReader) deleteEmptyCluster() {
	block := r.next("postgres.aside")
	for _, k := range r.b.Keepers {
		r.shell(strings.ReplaceAll(block.commands, "/var/lib/stolon", k.DataDir), nil)
		if left, _ := filepath.Glob(filepath.Join(k.DataDir, "postgres.aside*")); len(left) > 0 { // a valid pattern
			r.t.Errorf("site B still has %v", left)
		}
	}
}

// loseSiteA disconnects the sites, commits at site A, and kills its keepers and instances.
// One of the lost transactions has begun before the last one that site B has received.
func (r *sitesReader) loseSiteA() {
	master, _ := r.a.Roles()
	shop := asShop(master.SQL())
	session, err := sql.Open("postgres", shop.ConnInfo())
	if err != nil {
		r.t.Fatal(err)
	}
	defer session.Close()
	inProgress, err := session.Begin()
	if err == nil {
		_, err = inProgress.Exec("insert into orders (item, quantity) values ('eggs', 12)")
	}
	if err != nil {
		r.t.Fatal(err)
	}
	shop.Query("update orders set quantity = 2 where item = 'dates'")
	r.b.awaitOrders("apples=1 bread=1 cheese=1 dates=2")

	r.a.Proxies[0].Stop()
	if err := inProgress.Commit(); err != nil {
		r.t.Fatal(err)
	}
	shop.Query("update orders set quantity = 5 where item in ('apples', 'cheese')")
	shop.Query("delete from orders where item = 'bread'")
	shop.Query("insert into orders (item, quantity) values ('flour', 3)")
	r.a.Sentinels[0].Stop()
	for _, k := range r.a.Keepers {
		k.Kill()
		k.KillAllOfPostgres()
	}
}

func (r *sitesReader) failOver() {
	awaitStatus(r.t, r.b.Cluster, waitTimeout, "impaired", func(s status) bool { return s.Condition == "impaired" })
	r.run("stolonctl status", "impaired")
	r.systemctl("site-a", "disable --now stolon-proxy")
	r.snapshot = strings.TrimSpace(r.run("pg_current_snapshot"))
	r.run("stolonctl promote", "this is a failover", "promoted: ")
	r.run("stolonctl wait", "healthy")

	shop := asShop(r.b.Proxies[0].SQL())
	shop.Query("update orders set quantity = 9 where item = 'cheese'")
	shop.Query("insert into orders (item, quantity) values ('grapes', 1)")
	r.b.awaitOrders("apples=1 bread=1 cheese=9 dates=2 grapes=1")
}

// rescue returns the block that compares the sites.
func (r *sitesReader) rescue() pageBlock {
	// As the page warns, site A starts as a primary site.
	r.a.start()
	r.a.AwaitHealthy(4*waitTimeout, 2)
	asShop(r.a.Proxies[0].SQL()).AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "false")
	master, _ := r.a.Roles()
	r.oldData = master.DataDir

	r.systemctl("site-a", "disable --now stolon-proxy")
	r.a.Proxies[0].Stop()
	r.run("export snapshot=")
	comparison := r.blocks[0]
	if got := r.run("find-lost-rows"); got != comparison.output {
		r.t.Fatalf("the comparison prints\n%s\nand the page shows\n%s", got, comparison.output)
	}
	r.run("create temporary table written", "DELETE 1\nUPDATE 1\nINSERT 0 2", "3 | cheese |        5\n(1 row)")
	r.b.awaitOrders("apples=5 cheese=9 dates=2 eggs=12 flour=3 grapes=1")
	return comparison
}

func (r *sitesReader) bringBack() {
	r.run(`["other_site"]`)
	r.run("stolonctl init", "postgres.aside")
	r.systemctl("site-a", "enable --now stolon-proxy")
	r.a.Proxies[0].Start()
	r.run("stolonctl wait", ": healthy.", "; streaming")

	r.b.awaitSlot("true")
	r.a.awaitSlot("")
	asShop(r.b.Proxies[0].SQL()).Query("insert into orders (item, quantity) values ('honey', 1)")
	r.a.awaitOrders("apples=5 cheese=9 dates=2 eggs=12 flour=3 grapes=1 honey=1")
}

func (r *sitesReader) swap() {
	r.run(`["other_site"]`)
	r.run("--dry-run", "Clients are disconnected")
	words := strings.Fields(r.run("stolonctl demote", "stolonctl promote --token"))
	r.token = words[len(words)-1]
	r.run("stolonctl promote --token", "has all commits of the other site")
	r.run(`"additionalMasterReplicationSlots": null`)
	r.b.AwaitData(waitTimeout, "site B has followed the promotion", func(cd *cluster.ClusterData) bool {
		return cd.UnusedToken() == ""
	})
	r.run("stolonctl wait", ": healthy.", "; streaming")

	r.a.awaitSlot("true")
	r.b.awaitSlot("")
	asShop(r.a.Proxies[0].SQL()).Query("insert into orders (item, quantity) values ('ink', 1)")
	for _, s := range []*pageSite{r.a, r.b} {
		s.awaitOrders("apples=5 cheese=9 dates=2 eggs=12 flour=3 grapes=1 honey=1 ink=1")
	}
	asShop(r.b.Proxies[0].SQL()).AwaitQuery(waitTimeout, "select pg_is_in_recovery()", "true")
}

// rescueFromOldData repeats the comparison with the data that a keeper has set aside. Only the conflict is left.
func (r *sitesReader) rescueFromOldData(comparison pageBlock) {
	r.t.Cleanup(func() { harness.KillPostmaster(filepath.Join(r.oldData, "postgres.aside")) })
	r.run("pg_ctl start")
	r.run("export lost=")
	const want = "==> written <==\npublic.orders\t3\tcheese\t5\n\n==> removed <==\n"
	if got := r.runAt(r.a, comparison.commands); got != want {
		r.t.Errorf("the comparison with the old data prints\n%s\nwant\n%s", got, want)
	}

	// Without a snapshot, site B's own rows appear too.
	const ownRow = "\thoney\t1\n"
	all := r.runAt(r.a, strings.ReplaceAll(comparison.commands, `"$snapshot"`, "none"))
	if _, removed, _ := strings.Cut(all, "==> removed <=="); !strings.Contains(removed, ownRow) {
		r.t.Errorf("the comparison without a snapshot prints\n%s\nwant %q in removed", all, ownRow)
	}
	r.run("pg_ctl stop")
}

// next returns the page's next block, which must contain the text.
func (r *sitesReader) next(text string) pageBlock {
	r.t.Helper()
	if len(r.blocks) == 0 || !strings.Contains(r.blocks[0].commands, text) {
		r.t.Fatalf("the page's next block lacks %q; these are left: %q", text, r.blocks)
	}
	block := r.blocks[0]
	r.blocks = r.blocks[1:]
	return block
}

// systemctl checks that the next block is only that command. The caller starts or stops the processes instead.
func (r *sitesReader) systemctl(hosts, args string) {
	r.t.Helper()
	if got, want := r.next("systemctl"), (pageBlock{hosts: hosts, commands: "systemctl " + args + "\n"}); got != want {
		r.t.Fatalf("the page has the block %q, want %q", got, want)
	}
}

// run runs the next block, which must contain the text, at the sites that it names. Its output must contain each
// of outputs.
func (r *sitesReader) run(text string, outputs ...string) (output string) {
	r.t.Helper()
	block := r.next(text)
	sites := map[string][]*pageSite{
		"db1": {r.a}, "site-a": {r.a}, "db4": {r.b}, "site-b": {r.b},
	}[block.hosts]
	if len(sites) == 0 {
		r.t.Fatalf("the page names the unknown host %s", block.hosts)
	}

	for _, s := range sites {
		output = r.runAt(s, block.commands)
	}
	r.t.Logf("on %s:\n%s--- output:\n%s", block.hosts, block.commands, output)
	for _, want := range outputs {
		if !strings.Contains(output, want) {
			r.t.Errorf("want %q in that output", want)
		}
	}
	return output
}

func (r *sitesReader) runAt(s *pageSite, commands string) string {
	r.t.Helper()
	// The first machine in each list of proxies is down.
	proxies := func(s *pageSite) string {
		return "host=localhost,localhost port=" + r.closedPort + "," + s.Proxies[0].Port
	}
	commands = strings.NewReplacer(
		"host=db1,db2,db3 port=5432", proxies(r.a),
		"host=db4,db5,db6 port=5432", proxies(r.b),
		"host=db1,db2,db3 port=5433", "host=localhost,localhost port="+r.a.Keepers[0].Port+","+r.a.Keepers[1].Port,
		"stolon-psql", "sh "+s.dir+"/stolon-psql",
		"/usr/share/stolon", s.dir,
		"host=db1 ", "host=localhost ",
		"port=5440", "port="+r.rescuePort,
		"user=replication", "user="+harness.Replication,
		"/var/lib/stolon/replication.pgpass", s.Keepers[0].DataDir+"/replication.pgpass",
		"/var/lib/stolon", r.oldData,
		"/etc/stolon", s.dir,
		"/opt/stolon", s.dir,
		"/root", s.dir,
		"runuser -u postgres -- /usr/lib/postgresql/15/bin", harness.PGBin(),
		"--timeout 0", "--timeout 3m",
	).Replace(commands)
	commands = regexp.MustCompile(`snapshot=\S+`).ReplaceAllLiteralString(commands, "snapshot="+r.snapshot)
	commands = regexp.MustCompile(`--token \S+`).ReplaceAllLiteralString(commands, "--token "+r.token)

	output := r.shell(s.exports+commands, s.Environment())
	if strings.Contains(commands, "export lost=") {
		s.exports += commands
	}
	return output
}

// shell runs commands, which must succeed, and answers a question with "yes".
func (r *sitesReader) shell(commands string, env []string) string {
	r.t.Helper()
	cmd := exec.CommandContext(r.t.Context(), "bash", "-e", "-o", "pipefail", "-c", commands)
	cmd.Env = append(os.Environ(), "HOME="+r.home, "PGPASSWORD="+shopPassword,
		"PATH="+filepath.Dir(programs.ctl)+":"+harness.PGBin()+":"+os.Getenv("PATH"))
	cmd.Env = append(cmd.Env, env...)
	cmd.Stdin = strings.NewReader("yes\n")
	output, err := cmd.CombinedOutput()
	if err != nil {
		r.t.Fatalf("%v\n%s\n%s", err, commands, output)
	}
	return string(output)
}
