//go:build integration

// Package patroni_test follows doc/getting-started/patroni.md on three containers, from Patroni to stolon and back.
// "./test patroni" runs it.
package patroni_test

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"stolon/tests/lib/harness"
)

const (
	postgresPort = 5432
	proxyPort    = 5433
	haproxyPort  = 5000
)

// configureHost starts etcd, and configures Patroni with Debian's tool. It only adds synchronous mode, a shorter loop,
// and access for clients.
const configureHost = `
cat >/etc/default/etcd <<END
ETCD_NAME=e${ip##*.}
ETCD_LISTEN_CLIENT_URLS=http://$ip:2379
ETCD_ADVERTISE_CLIENT_URLS=http://$ip:2379
ETCD_LISTEN_PEER_URLS=http://$ip:2380
ETCD_INITIAL_ADVERTISE_PEER_URLS=http://$ip:2380
ETCD_INITIAL_CLUSTER=e11=http://10.87.0.11:2380,e12=http://10.87.0.12:2380,e13=http://10.87.0.13:2380
END
systemctl start --no-block etcd
printf 'etcd3:\n  host: %s:2379\n' $ip >/etc/patroni/dcs.yml
pg_createconfig_patroni --hostip=$ip --network=10.87.0.0/24 15 main
sed -i -e 's/^    loop_wait: .*/    loop_wait: 2\n    synchronous_mode: true/' \
	-e 's/^      pg_hba:/&\n      - host all app samenet md5/' /etc/patroni/15-main.yml
`

// removeConfigDir makes Patroni use initdb and pg_basebackup, and keep all files in data_dir, as is its own default.
const removeConfigDir = `
sed -i -E '/config_dir:|create_replica_method|pg_(create|clone)cluster/d' /etc/patroni/15-main.yml
`

const startHAProxy = `
cat >>/etc/haproxy/haproxy.cfg <<END
listen postgres
	mode tcp
	bind :5000
	option httpchk
	default-server check port 8008 inter 3s fall 3 rise 2 on-marked-down shutdown-sessions
	server a 10.87.0.11:5432
	server b 10.87.0.12:5432
	server c 10.87.0.13:5432
END
systemctl start haproxy
`

// A setup is an installation of Patroni.
type setup struct {
	name string
	// unpacked is the directory of a package that replaces the image's Patroni, or "".
	unpacked        string
	configInDataDir bool
}

// A migration is a cluster of Patroni on which the page is followed.
type migration struct {
	t     *testing.T
	page  string
	hosts []*host

	leader, sync, async *host
}

// doc/getting-started/patroni.md, there and back, while a client writes through HAProxy or a proxy.
func TestMigrationFromPatroni(t *testing.T) {
	sid := os.Getenv("STOLON_TEST_PATRONI")
	if sid == "" {
		// Job patroni runs this.
		t.Skip("./test patroni runs it")
	}
	for _, s := range []setup{
		{name: "bookworm"},
		{name: "sid", unpacked: sid},
		{name: "without config_dir", unpacked: sid, configInDataDir: true},
	} {
		t.Run(s.name, func(t *testing.T) {
			m := startPatroni(t, s)
			w := harness.StartWriter(m.leader.server(haproxyPort), m.leader.server(proxyPort))
			w.Throttle(20 * time.Millisecond)

			m.prepare()
			m.move(w)
			m.moveBack(w)
			w.WantAll(t, m.leader.server(haproxyPort))
		})
	}
}

func startPatroni(t *testing.T, s setup) *migration {
	page, err := os.ReadFile("../../../doc/getting-started/patroni.md")
	if err != nil {
		t.Fatal(err)
	}
	m := &migration{t: t, page: string(page), hosts: startHosts(t)}
	m.leader, m.sync, m.async = m.hosts[0], m.hosts[1], m.hosts[2]

	for _, h := range m.hosts {
		if s.unpacked != "" {
			h.run("rm -r /usr/lib/python3/dist-packages/patroni*")
			docker(t, "cp", s.unpacked+"/.", h.container+":/")
		}
		h.run("ip=" + h.address + configureHost)
		if s.configInDataDir {
			h.run(removeConfigDir)
			m.page = strings.Replace(m.page, "config=/etc/postgresql/15/main", "config=$data", 1)
		}
	}
	t.Log(m.leader.run("systemctl start etcd; patroni --version"))

	const start = "systemctl enable --now patroni@15-main"
	m.leader.run(start + startHAProxy)
	m.leader.await("patronictl -c /etc/patroni/15-main.yml list | grep 'Leader.*running'")
	m.leader.run(`sudo -iu postgres psql -c "create user app superuser password 'app-pass'" \
		-c "alter system set work_mem = '7MB'"`)
	m.sync.run(start)
	m.leader.server(postgresPort).AwaitQuery(waitTimeout, "select sync_state from pg_stat_replication", "sync")
	m.async.run(start)
	m.awaitReplicas()

	for _, h := range m.hosts[1:] {
		// A base backup would replace this file with the master's data directory, which lacks it.
		h.run("install -o postgres /dev/null /var/lib/postgresql/15/main/not-copied")
	}
	return m
}

// awaitReplicas waits until HAProxy leads to a server from which two replicas stream.
func (m *migration) awaitReplicas() {
	m.t.Helper()
	m.leader.server(haproxyPort).AwaitQuery(waitTimeout,
		"select count(*) from pg_stat_replication where state = 'streaming' and application_name <> 'pg_basebackup'", "2")
}

// follow executes the code blocks of a section of the page, each on the hosts that it names.
func (m *migration) follow(heading string) {
	m.t.Helper()
	_, section, _ := strings.Cut(m.page, "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	blocks := regexp.MustCompile("(?s)```sh ?(\\w*)\n(.*?)```").FindAllStringSubmatch(section, -1)
	if len(blocks) == 0 {
		m.t.Fatalf("the page has no commands under %q", heading)
	}

	hostsOf := map[string][]*host{"each": m.hosts, "leader": {m.leader}, "replica": {m.async}, "replicas": {m.sync}}
	for _, block := range blocks {
		hosts, script := hostsOf[block[1]], block[2]
		if hosts == nil {
			m.t.Fatalf("this block names no known host:\n%s", block[0])
		}
		typed := "it's $ecret\nrep-pass\n"
		if strings.Contains(script, `\password`) {
			typed = "it's $ecret\nit's $ecret\n"
		}
		for _, h := range hosts {
			out, err := h.try(script, typed)
			if err != nil {
				m.t.Fatalf("on %s: %v\n%s\n%s", h.name, err, script, out)
			}
			if out != "" {
				m.t.Logf("%s: %s", h.name, out)
			}
		}
	}
}

// prepare follows the preparation, and tries to move the leader after mistakes in it. Neither may affect Patroni.
func (m *migration) prepare() {
	const state = `dpkg-query -W | grep -v stolon; systemctl cat etcd; head -n 1 /var/lib/postgresql/*/*/postmaster.pid
		systemctl show -p MainPID,UnitFileState etcd patroni@15-main`
	before := m.leader.run(state)
	m.follow("Prepare")
	for _, h := range m.hosts {
		docker(m.t, "cp", "../../../examples/migration/patroni/.", h.container+":/root/move")
	}

	for _, mistake := range []struct{ file, line, want string }{
		{"move/env", "service=patroni", "correct service"},
		{"move/env", "config=/etc", "correct config"},
		{"move/env", "data=/var/lib/postgresql", "set data"},
		{"move/spec.yaml", "maxStandbys: many", "maxStandbys"},
		{"/etc/stolon/superuser.password", "x", "the superuser can't log in"},
		{"/etc/stolon/replication.password", "x", "the replication user can't log in"},
		{"/etc/stolon/keeper.env", "STKEEPER_DATA_DIR=/var/lib/none", "must belong to postgres"},
		{"/etc/stolon/keeper.env", "STKEEPER_DATA_DIR=/run/postgresql", "on the file system"},
		{"/etc/stolon/keeper.env", "STKEEPER_STORE_ENDPOINTS=127.0.0.1:1", "journalctl -u stolon-trial"},
		{"/etc/stolon/proxy.env", "STPROXY_PORT=5432", "change STPROXY_PORT"},
		{"move/env", "", "Pause Patroni first"},
	} {
		out, err := m.leader.try(fmt.Sprintf(`cp %[1]s saved; trap 'cp saved %[1]s' EXIT; echo %[2]s >>%[1]s
			bash move/check || true; bash move/hand-over`, mistake.file, mistake.line), "")
		if err == nil || !strings.Contains(out, mistake.want) {
			m.t.Fatalf("with %q in %s: %v, %q; want a failure with %q", mistake.line, mistake.file, err, out, mistake.want)
		}
	}
	if after := m.leader.run(state); after != before {
		m.t.Fatalf("the preparation has changed the host from\n%s\nto\n%s", before, after)
	}
}

func (m *migration) move(w *harness.Writer) {
	w.AwaitRows(m.t, waitTimeout, 20)
	start := time.Now()
	m.follow("Move")
	w.AwaitRowsSince(m.t, waitTimeout, time.Now(), 20)
	m.t.Logf("the move: writes paused for %s", w.Gap(start).Round(100*time.Millisecond))

	for _, h := range m.hosts {
		s := h.server(postgresPort)
		s.AwaitQuery(waitTimeout, "show work_mem", "7MB")
		s.AwaitQuery(waitTimeout, "select count(*) from pg_replication_slots where slot_name !~ '^stolon_'", "0")
	}
	for _, h := range m.hosts[1:] {
		h.run("test -e /var/lib/stolon/postgres/not-copied")
	}
}

// moveBack follows the way back, after stolon has created a timeline that Patroni doesn't know.
func (m *migration) moveBack(w *harness.Writer) {
	m.leader.run("sudo stolonctl switchover --yes; sudo stolonctl wait") // sudo removes the variables
	w.AwaitRowsSince(m.t, waitTimeout, time.Now(), 20)
	start := time.Now()
	m.follow("The way back")
	m.awaitReplicas()
	w.AwaitRowsSince(m.t, waitTimeout, time.Now(), 20)
	m.t.Logf("the way back: writes paused for %s", w.Gap(start).Round(100*time.Millisecond))

	m.leader.server(postgresPort).AwaitQuery(waitTimeout, "show work_mem", "7MB")
	for _, h := range m.hosts[1:] {
		h.run("test -e /var/lib/postgresql/15/main/not-copied")
	}
}
