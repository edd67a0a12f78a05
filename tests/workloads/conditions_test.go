//go:build integration

package workloads

import (
	"os"
	"strconv"
	"strings"

	"stolon/tests/lib/harness"
)

// The values of each condition. They are the parts of a test's name.
type (
	version     string
	replication string
	keepers     int
	disks       string
	processors  string
	others      string // what the clients do that are not part of the work
)

const (
	postgres15 version = "15"
	postgres18 version = "18"

	asynchronous replication = "async"
	synchronous  replication = "sync" // that of a new cluster
	remoteApply  replication = "apply"

	twoKeepers   keepers = 2
	threeKeepers keepers = 3

	fastDisks disks = "fast"
	slowDisks disks = "slow" // throttled to the work's diskRate

	idleProcessors      processors = "idle" // apart from the work
	saturatedProcessors processors = "saturated"

	othersRead  others = "reading"
	othersWrite others = "writing" // their commits hide a wrong diagnosis of the work
)

// conditions are the circumstances of a run.
type conditions struct {
	version     version
	replication replication
	keepers     keepers
	disks       disks
	processors  processors
	others      others
}

// coveringConditions lets each kind of work meet each value of each condition. Those of PostgreSQL 18 do so by
// themselves, because pgvector is available only there.
var coveringConditions = []conditions{
	{postgres18, asynchronous, threeKeepers, slowDisks, idleProcessors, othersRead},
	{postgres15, synchronous, twoKeepers, slowDisks, idleProcessors, othersWrite},
	{postgres18, remoteApply, threeKeepers, slowDisks, idleProcessors, othersWrite},
	{postgres18, synchronous, twoKeepers, fastDisks, saturatedProcessors, othersRead},
}

func allConditions() (all []conditions) {
	for _, v := range []version{postgres15, postgres18} {
		for _, r := range []replication{asynchronous, synchronous, remoteApply} {
			for _, d := range []disks{fastDisks, slowDisks} {
				for _, p := range []processors{idleProcessors, saturatedProcessors} {
					for _, k := range []keepers{twoKeepers, threeKeepers} {
						all = append(all, conditions{v, r, k, d, p, othersRead}, conditions{v, r, k, d, p, othersWrite})
					}
				}
			}
		}
	}
	return all
}

func (c conditions) values() []string {
	return []string{
		string(c.version), string(c.replication), strconv.Itoa(int(c.keepers)),
		string(c.disks), string(c.processors), string(c.others),
	}
}

func (c conditions) String() string { return strings.Join(c.values(), "-") }

// concurrentSites returns how many clusters run at the same time. Those with slow disks mostly wait.
func (c conditions) concurrentSites() int {
	if c.disks == slowDisks {
		return 7
	}
	return 4
}

// pgBin returns the directory of PostgreSQL's programs, which ./test names.
func (c conditions) pgBin() string { return os.Getenv("PGBIN_" + string(c.version)) }

// spec returns a cluster spec with the default timings. The memory and the WAL are scaled down like the data.
func (c conditions) spec() harness.Spec {
	parameters := map[string]string{
		"log_destination":           "stderr",
		"logging_collector":         "false",
		"shared_buffers":            "32MB",
		"max_wal_size":              "256MB",
		"max_prepared_transactions": "20",
	}
	if c.replication == remoteApply {
		parameters["synchronous_commit"] = "remote_apply"
	}
	spec := harness.Spec{"initMode": "new", "pgParameters": parameters}
	if c.replication == asynchronous {
		spec["synchronousReplication"] = false
	}
	return spec
}
