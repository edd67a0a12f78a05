package kubecluster

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	"stolon/tests/lib/harness"
)

// A Fault is an event that takes the master away from its clients.
type Fault struct {
	Name string
	// inject causes the fault, and returns a function that ends it.
	inject func(d *Database, master Pod) (repair func())
}

// Faults returns the faults with these names, or all faults if there are no names.
func Faults(names ...string) ([]Fault, error) {
	all := []Fault{
		{"kill", (*Database).killContainer},
		{"delete", (*Database).deletePod},
		{"drain", (*Database).drainNode},
		{"rollout", (*Database).restartKeepers},
		{"partition", (*Database).disconnectNode},
	}
	if len(names) == 0 {
		return all, nil
	}

	var selected []Fault
	for _, name := range names {
		i := slices.IndexFunc(all, func(f Fault) bool { return f.Name == name })
		if i < 0 {
			return nil, fmt.Errorf("unknown fault %q: use kill, delete, drain, rollout or partition", name)
		}
		selected = append(selected, all[i])
	}
	return selected, nil
}

// Inject causes a fault in a healthy database, waits until all writers write again, ends the fault, and
// waits until the database is healthy. It returns when the fault began.
func (d *Database) Inject(f Fault, writers ...*harness.Writer) time.Time {
	d.t.Helper()
	master := d.Master()
	connections := map[*harness.Writer]int{}
	for _, w := range writers {
		connections[w] = w.Connections()
	}
	start := time.Now()

	repair := f.inject(d, master)
	// Polling anything but the writers would take processor time from the failover.
	for _, w := range writers {
		harness.Await(d.t, Timeout, "the writer has lost its connection", func() (string, bool) {
			return "it is still connected", w.Connections() > connections[w]
		})
		w.AwaitRows(d.t, Timeout, 20)
	}
	repair()

	d.AwaitHealthy()
	for _, w := range writers {
		w.AwaitRows(d.t, Timeout, 20)
	}
	return start
}

// awaitPod waits until the pod of this name satisfies a condition.
func (d *Database) awaitPod(name, what string, ok func(Pod) bool) {
	d.t.Helper()
	harness.Await(d.t, Timeout, "pod "+name+" "+what, func() (string, bool) {
		var p Pod
		err := d.Cluster.Get(d.podPath(name), &p)
		return fmt.Sprint(p, err), err == nil && ok(p)
	})
}

func (d *Database) podPath(name string) string {
	return "/api/v1/namespaces/" + d.Namespace + "/pods/" + name
}

func (d *Database) awaitReplacement(old Pod) {
	d.t.Helper()
	d.awaitPod(old.Metadata.Name, "is replaced", func(p Pod) bool { return p.Metadata.UID != old.Metadata.UID })
}

func (d *Database) wantAnotherMaster(old Pod) {
	d.t.Helper()
	if name := old.Metadata.Name; d.Master().Metadata.Name == name {
		d.t.Fatalf("%s is still the master", name)
	}
}

func (d *Database) killContainer(master Pod) func() {
	d.Cluster.KillContainer(d.t, master)
	return func() {
		d.awaitPod(master.Metadata.Name, "has restarted", func(p Pod) bool {
			return p.Status.ContainerStatuses[0].RestartCount > master.Status.ContainerStatuses[0].RestartCount
		})
	}
}

func (d *Database) deletePod(master Pod) func() {
	if _, err := d.Cluster.Request(http.MethodDelete, d.podPath(master.Metadata.Name)); err != nil {
		d.t.Fatal(err)
	}
	return func() { d.awaitReplacement(master) }
}

func (d *Database) drainNode(master Pod) func() {
	d.Kubectl("drain", master.Spec.NodeName, "--delete-emptydir-data", "--timeout", Timeout.String())
	return func() {
		d.wantAnotherMaster(master)
		d.Kubectl("uncordon", master.Spec.NodeName)
	}
}

func (d *Database) restartKeepers(master Pod) func() {
	d.Kubectl("rollout", "restart", "statefulset/stolon-keeper")
	d.Kubectl("rollout", "status", "statefulset/stolon-keeper", "--timeout", Timeout.String())
	return func() { d.awaitReplacement(master) }
}

func (d *Database) disconnectNode(master Pod) func() {
	node := d.Cluster.Node(master)
	node.Disconnect(d.t)
	d.t.Cleanup(func() { node.Connect(d.t) })
	return func() {
		d.wantAnotherMaster(master)
		node.Connect(d.t)
		d.Cluster.AwaitNode(d.t, node)
	}
}
