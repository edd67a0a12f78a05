package main

import (
	"fmt"
	"time"

	"stolon/tests/lib/harness"
)

// A publisher is a server outside the cluster, with a writer. The cluster subscribes to its table.
type publisher struct {
	harness.Server
	writer *harness.Writer
}

// firstPublishedRow begins the range of the rows that the subscription inserts into the table of the writers.
const firstPublishedRow = firstWorkloadRow + rowsPerWriter

// subscribe starts the publisher, and creates a subscription with PostgreSQL's defaults.
func (cl *chaosCluster) subscribe() *publisher {
	// A silent master holds the slot until wal_sender_timeout.
	server := cl.startOutside("publisher", map[string]string{"wal_level": "logical", "wal_sender_timeout": "10s"}).Server
	cl.mustRun(server, "create table written (n int primary key); create publication written for table written")
	cl.mustRun(cl.source(), fmt.Sprintf(`create subscription outside
		connection 'host=%s port=%s dbname=postgres user=%s password=%s' publication written with (copy_data = false)`,
		server.Host, server.Port, adminRole, clientPassword))

	p := &publisher{server, harness.StartWriterOfExistingTable(firstPublishedRow, server)}
	p.writer.Throttle(writeDelay)
	return p
}

// checkSubscription reports rows of the publisher that never reach the master. Its writer must be paused.
func (x *trial) checkSubscription() {
	if x.clients.publisher == nil {
		return
	}

	query := fmt.Sprintf("select count(*), max(n) from written where n > %d", firstPublishedRow)
	var got, want string
	if !poll(time.Now().Add(recoveryLimit), pollInterval, func() bool {
		want, got = x.mustRun(x.clients.publisher.Server, query), x.mustRun(x.source(), query)
		return got == want
	}) {
		x.report(finding{symptom: lostCommit}, "the count and the last of the subscribed rows are %s, want %s", got, want)
	}
}
