package harness

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/mono"
	"stolon/internal/postgresql"
	"stolon/tests/lib/servers"
)

// The receivers of rows in LogicalPeers. Each is named after its replication slot.
const (
	OutsideSubscriber = "subscriber"
	Recvlogical       = "recvlogical"
	ClusterSubscriber = "cluster"
)

// logicalDatabase is a database of its own, so that the changes of other work are not decoded.
const logicalDatabase = "logical"

// LogicalPeers replicate logically from and to a cluster with wal_level logical. pg_recvlogical and a server outside
// of the cluster receive the cluster's table outgoing, and the cluster subscribes to that server's table incoming.
type LogicalPeers struct {
	t       testing.TB
	cluster *Cluster
	timeout time.Duration
	proxies Server // all of them, as a superuser
	outside Server

	output          string // the file of pg_recvlogical
	stopRecvlogical func()

	written, compared int // the last row that was attempted, and the last one that Compare has judged
}

// StartLogicalPeers starts the outside server at that place, and returns when all three receivers are connected. login
// gives a server the credentials of a superuser. timeout bounds each wait.
func StartLogicalPeers(c *Cluster, at servers.Place, login func(Server) Server, timeout time.Duration) *LogicalPeers {
	p := &LogicalPeers{
		t: c.t, cluster: c, timeout: timeout, stopRecvlogical: func() {},
		proxies: login(c.Proxies[0].SQL()), outside: startOutsideServer(c.t, at, timeout),
		output: filepath.Join(c.t.TempDir(), "changes"),
	}
	for _, proxy := range c.Proxies[1:] {
		p.proxies.Host += "," + proxy.SQL().Host
		p.proxies.Port += "," + proxy.SQL().Port
	}
	c.t.Cleanup(func() { p.stopRecvlogical() })

	for _, s := range []*Server{&p.proxies, &p.outside} {
		p.run(*s, "create database "+logicalDatabase)
		s.options += " dbname=" + logicalDatabase
		p.run(*s, `create table outgoing (name text primary key); create table incoming (name text primary key);
			create publication outgoing for table outgoing; create publication incoming for table incoming`)
	}
	p.run(p.proxies, fmt.Sprintf("create subscription %s connection $$%s$$ publication incoming with (copy_data = false)",
		ClusterSubscriber, p.outside.ConnInfo()))
	p.run(p.outside, fmt.Sprintf(`create subscription %s connection $$%s$$ publication outgoing
		with (copy_data = false, create_slot = false, enabled = false)`, OutsideSubscriber, p.consumerConnInfo()))
	p.connectConsumers()
	return p
}

func startOutsideServer(t testing.TB, at servers.Place, timeout time.Duration) Server {
	dir := filepath.Join(t.TempDir(), "outside")
	initdb := exec.Command(filepath.Join(PGBin(), "initdb"), "-D", dir, "--no-sync", "--no-locale", "-E", "UTF8",
		"-U", Superuser)
	if out, err := initdb.CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	servers.WriteFile(t, filepath.Join(dir, "pg_hba.conf"), "host all all all trust\n")

	port := servers.Port(t)
	servers.StartProgramAt(t, at, filepath.Join(PGBin(), "postgres"), "-D", dir, "-h", at.Address, "-k", "",
		"-p", strconv.Itoa(port), "--wal_level=logical", "--fsync=off", "--shared_buffers=16MB",
		"--wal_sender_timeout=10s", "--wal_receiver_timeout=10s", "--wal_receiver_status_interval=1s",
		"--wal_retrieve_retry_interval=1s")
	stop := exec.Command(filepath.Join(PGBin(), "pg_ctl"), "stop", "-D", dir, "-m", "immediate")
	t.Cleanup(func() { _ = stop.Run() }) // unlike a kill, this frees the shared memory

	s := ServerAt(t, port, Superuser)
	s.Host = at.Address
	s.AwaitQuery(timeout, "select 1", "1")
	return s
}

func (p *LogicalPeers) consumerConnInfo() string {
	return p.proxies.ConnInfo() + p.proxies.WithTCPTimeouts().tcp
}

func (p *LogicalPeers) run(s Server, statement string) string {
	p.t.Helper()
	rows, err := s.Try(p.timeout, statement)
	if err != nil {
		p.t.Fatalf("%s: %v", statement, err)
	}
	return rows
}

// connectConsumers creates the slots of the cluster's stopped consumers unless they exist, and starts the consumers
// once the slots are recorded, and have the option failover if the keeper sets that.
func (p *LogicalPeers) connectConsumers() {
	for _, slot := range []string{OutsideSubscriber, Recvlogical} {
		p.run(p.proxies, fmt.Sprintf(`select pg_create_logical_replication_slot('%s', 'pgoutput')
			where not exists (select from pg_replication_slots where slot_name = '%[1]s')`, slot))
	}
	p.cluster.AwaitData(p.timeout, "both logical slots are recorded", func(cd *cluster.ClusterData) bool {
		return len(cd.Cluster.Status.LogicalSlots.In(cluster.SlotValid)) == 2
	})
	if p.AreSlotsSynchronized() {
		p.proxies.AwaitQuery(p.timeout, "select count(*) from pg_replication_slots where failover", "2")
	}

	p.run(p.outside, "alter subscription "+OutsideSubscriber+" enable")
	ctx, cancel := context.WithCancel(context.Background())
	var consumer sync.WaitGroup
	consumer.Go(func() {
		for mono.Sleep(ctx, 500*time.Millisecond) {
			_ = RecvlogicalCommand(ctx, p.consumerConnInfo(), Recvlogical, p.output,
				"--plugin=pgoutput", "-o", "proto_version=1", "-o", "publication_names=outgoing").Run() // Compare judges it
		}
	})
	p.stopRecvlogical = func() {
		cancel()
		consumer.Wait()
	}
}

// AreSlotsSynchronized reports whether the cluster's standbys should copy its logical slots.
func (p *LogicalPeers) AreSlotsSynchronized() bool {
	cd := p.cluster.Data()
	major := cd.Keepers[cd.Master().Spec.KeeperUID].Status.PostgresBinaryVersion.Maj
	return major >= postgresql.SlotSyncMajor && cd.Cluster.Spec.Settings().SyncLogicalSlots
}

// RecvlogicalCommand returns a consumer that creates its slot if that is missing, as Debezium does, and appends the
// changes to the file until its first error.
func RecvlogicalCommand(ctx context.Context, connInfo, slot, file string, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, filepath.Join(PGBin(), "pg_recvlogical"), append([]string{
		"--dbname=" + connInfo, "--slot=" + slot, "--file=" + file, "--create-slot", "--if-not-exists", "--start",
		"--no-loop", "--status-interval=1", "--fsync-interval=1",
	}, args...)...)
}

// StartWriting inserts a row into both published tables five times a second, until stop is called.
func (p *LogicalPeers) StartWriting() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var writer sync.WaitGroup
	writer.Go(func() {
		for mono.Sleep(ctx, 200*time.Millisecond) {
			p.written++
			_, _ = p.outside.Try(time.Second, insertRow("incoming", p.written)) // the tables show what was committed
			_, _ = p.proxies.Try(time.Second, insertRow("outgoing", p.written))
		}
	})
	stop = func() {
		cancel()
		writer.Wait()
	}
	p.t.Cleanup(stop)
	return stop
}

func insertRow(table string, n int) string {
	return fmt.Sprintf("insert into %s values ('row-%d;')", table, n)
}

// rowName matches a row also in the binary output of pg_recvlogical.
var rowName = regexp.MustCompile(`row-(\d+);`)

// Compare judges the rows that were written since its last call, when nothing writes them any more. gaps describes the
// rows that each receiver lacks without an error. lost has the consumers whose slots "stolonctl status" reports as
// lost, and which have not continued. Compare runs the remedy for those, and connects them again.
func (p *LogicalPeers) Compare() (gaps map[string]string, lost []string) {
	p.written++
	p.run(p.outside, insertRow("incoming", p.written))
	p.run(p.proxies, insertRow("outgoing", p.written))
	outgoing := p.newRows(p.run(p.proxies, "table outgoing"))
	incoming := p.newRows(p.run(p.outside, "table incoming"))

	gaps, remedies := map[string]string{}, p.lostSlots()
	for _, r := range []struct {
		name string
		sent []int
		read func() string
	}{
		{OutsideSubscriber, outgoing, func() string { return p.run(p.outside, "table outgoing") }},
		{Recvlogical, outgoing, p.readOutput},
		{ClusterSubscriber, incoming, func() string { return p.run(p.proxies, "table incoming") }},
	} {
		hasLastRow := func() bool { return slices.Contains(p.newRows(r.read()), p.written) }
		if remedies[r.name] != "" && !hasLastRow() {
			continue
		}
		Await(p.t, p.timeout, r.name+" receives the last row", func() (string, bool) { return "it has not", hasLastRow() })
		received := p.newRows(r.read())
		missing := slices.DeleteFunc(slices.Clone(r.sent), func(n int) bool { return slices.Contains(received, n) })
		if len(missing) > 0 {
			gaps[r.name] = fmt.Sprintf("%d of %d rows are missing, such as %d", len(missing), len(r.sent), missing[0])
		}
	}
	p.compared = p.written

	if len(remedies) > 0 {
		p.stopRecvlogical()
		p.run(p.outside, "alter subscription "+OutsideSubscriber+" disable")
		for _, remedy := range remedies {
			p.run(p.proxies, remedy)
		}
		p.connectConsumers()
	}
	return gaps, cluster.SortedKeys(remedies)
}

// lostSlots returns the remedies of "stolonctl status" for the lost slots, by their names.
func (p *LogicalPeers) lostSlots() map[string]string {
	remedies := map[string]string{}
	for _, problem := range p.cluster.Problems("status") {
		for _, slot := range []string{OutsideSubscriber, Recvlogical} {
			if problem.Code == event.SlotLost && strings.Contains(problem.Remedy[0].Command, "'"+slot+"'") {
				remedies[slot] = problem.Remedy[0].Command
			}
		}
	}
	return remedies
}

func (p *LogicalPeers) readOutput() string {
	changes, _ := os.ReadFile(p.output) // it doesn't exist before the first connection
	return string(changes)
}

// newRows returns the numbers of the rows in the text that Compare has not judged yet.
func (p *LogicalPeers) newRows(text string) []int {
	var rows []int
	for _, match := range rowName.FindAllStringSubmatch(text, -1) {
		if n, _ := strconv.Atoi(match[1]); n > p.compared { // the pattern admits only digits
			rows = append(rows, n)
		}
	}
	return rows
}
