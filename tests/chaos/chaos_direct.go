package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"stolon/tests/lib/harness"
)

// A staleRead lacked a row that had been acknowledged or read before it began.
type staleRead struct {
	keeper    string
	began     time.Time
	got, want int
}

// startDirectClients starts a writer with a list of hosts, and for each instance a reader that uses it whenever it
// accepts writes.
//
// Each writer's rows ascend, so its newest row is a register with one writer. That is linearizable if no read returns
// less than what was acknowledged or read before it began, and if every row that was read survives.
func (c *clients) startDirectClients() {
	var instances []harness.Server
	for _, k := range c.cluster.Keepers {
		instances = append(instances, asApp(k.SQL()))
	}
	c.primaryWriter = harness.StartWriterOfExistingTable(firstPrimaryRow, harness.HostList(instances...).WithTCPTimeouts())
	c.primaryWriter.Throttle(writeDelay)

	writers := map[int]*harness.Writer{firstPrimaryRow: c.primaryWriter}
	for i, w := range c.cluster.writers {
		writers[i*rowsPerWriter] = w
	}
	newestRead := map[int]int{} // by the writer's first row; c.mu guards it
	for i, k := range c.cluster.Keepers {
		reader := &session{connInfo: harness.HostList(instances[i]).ConnInfo()}
		c.cluster.t.Cleanup(reader.close)
		c.cluster.t.Cleanup(repeat(2*readInterval, func() {
			for first, w := range writers {
				if !c.readDirectly(k.UID, reader, first, w, newestRead) {
					return
				}
			}
		}))
	}
}

// readDirectly reads the newest row of a writer, and reports whether the instance has answered.
func (c *clients) readDirectly(keeper string, reader *session, first int, w *harness.Writer, newest map[int]int) bool {
	read := staleRead{keeper: keeper, began: time.Now()}
	c.mu.Lock()
	read.want = newest[first]
	c.mu.Unlock()
	if rows, _ := w.Acknowledgements(); len(rows) > 0 {
		read.want = max(read.want, rows[len(rows)-1])
	}

	// The session outlasts the suspension of its server, so that it asks again at once afterwards.
	query := fmt.Sprintf("select max(n) from written where n between %d and %d", first, first+rowsPerWriter-1)
	values, err := reader.run(context.Background(), slowLimit, query)
	if err != nil {
		return false
	}
	read.got, _ = strconv.Atoi(values[0]) // 0 without rows

	c.mu.Lock()
	defer c.mu.Unlock()
	newest[first] = max(newest[first], read.got)
	if read.got > 0 && c.read[read.got].IsZero() {
		c.read[read.got] = time.Now()
	}
	if read.got < read.want {
		c.staleReads = append(c.staleReads, read)
	}
	return true
}

// checkLinearizability reports the first stale read since the last call. checkSurvival judges the rows that are lost.
func (x *trial) checkLinearizability(written map[int]bool) {
	x.clients.mu.Lock()
	reads := x.clients.staleReads
	x.clients.staleReads = nil
	x.clients.mu.Unlock()

	for _, r := range reads {
		if written[r.want] {
			x.report(finding{symptom: staleRow}, "at %s, the newest row on %s was %d instead of %d",
				r.began.Format("15:04:05.000"), r.keeper, r.got, r.want)
			return
		}
	}
}
