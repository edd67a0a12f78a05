package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"stolon/tests/lib/harness"
)

const (
	// readInterval is the delay between the queries of a reader.
	readInterval = 100 * time.Millisecond
	// readTimeout bounds each of them.
	readTimeout = 5 * time.Second

	// The writers of the proxies have the first ranges of row numbers. These follow.
	firstPrimaryRow  = hostCount * rowsPerWriter
	firstWorkloadRow = (hostCount + 1) * rowsPerWriter
)

// clients are a writer, a reader and two cancelling writers for each proxy, and what they have observed. While the
// cluster is a standby cluster, one writer commits on its primary instead.
type clients struct {
	cluster *chaosCluster
	// primaryWriter bypasses the proxies. It is nil unless the cluster has directClients, or began as a standby cluster.
	primaryWriter *harness.Writer
	readOnly      atomic.Bool // the cluster is a standby cluster
	paused        atomic.Bool
	workloadRows  atomic.Int64 // the number of rows that workloads and cancelling writers have begun to write
	cancellations atomic.Int64 // the number of cancel requests that have been delivered

	mu           sync.Mutex
	acknowledged map[int]time.Time // the rows of workloads and cancelling writers
	read         map[int]time.Time // when each row was first read
	readTimes    []time.Time       // of the answers of a standby cluster
	staleReads   []staleRead
}

func startClients(cl *chaosCluster) *clients {
	c := &clients{cluster: cl, acknowledged: map[int]time.Time{}, read: map[int]time.Time{}}
	if cl.primary != nil {
		c.readOnly.Store(true)
		c.primaryWriter = harness.StartWriterOfExistingTable(firstPrimaryRow, asApp(cl.primary.Server))
		c.primaryWriter.Throttle(writeDelay)
	} else {
		c.startWriters()
	}

	c.startCancellers()
	if cl.choices.isOn(dimDirect) {
		c.startDirectClients()
	}

	for _, p := range cl.Proxies {
		reader := &session{connInfo: asApp(p.SQL()).ConnInfo()}
		cl.t.Cleanup(reader.close)
		cl.t.Cleanup(repeat(readInterval, func() { c.readNewestRows(reader) }))
	}
	return c
}

// startWriters starts the writers of the proxies. From then on, clients count as served only if they commit.
func (c *clients) startWriters() {
	c.readOnly.Store(false)
	for i, p := range c.cluster.Proxies {
		w := harness.StartWriterOfExistingTable(i*rowsPerWriter, asApp(p.SQL()))
		w.Throttle(writeDelay)
		c.cluster.writers = append(c.cluster.writers, w)
	}
}

// setPaused makes all writers wait, or lets them continue.
func (c *clients) setPaused(paused bool) {
	c.paused.Store(paused)
	c.cluster.pauseWriters(paused)
	if c.primaryWriter != nil {
		c.primaryWriter.SetPaused(paused)
	}
}

// readNewestRows records the newest row of each proxy's writer, which is the first that a failover would lose.
func (c *clients) readNewestRows(reader *session) {
	query := fmt.Sprintf(`select (select max(n) from written where n between first and first + %d - 1)
		from generate_series(0, %d - 1, %[1]d) first`, rowsPerWriter, firstPrimaryRow)
	values, err := reader.run(context.Background(), readTimeout, query)
	if err != nil {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.readOnly.Load() {
		c.readTimes = append(c.readTimes, time.Now())
	}
	for _, value := range values {
		if row, err := strconv.Atoi(value); err == nil && c.read[row].IsZero() {
			c.read[row] = time.Now()
		}
	}
}

func (c *clients) nextWorkloadRow() int { return firstWorkloadRow + int(c.workloadRows.Add(1)) }

func (c *clients) acknowledge(row int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.acknowledged[row] = time.Now()
}

// rows returns when each row was acknowledged, and when each was first read.
func (c *clients) rows() (acknowledged, read map[int]time.Time) {
	c.mu.Lock()
	acknowledged, read = maps.Clone(c.acknowledged), maps.Clone(c.read)
	c.mu.Unlock()

	writers := slices.Clone(c.cluster.writers)
	if c.primaryWriter != nil {
		writers = append(writers, c.primaryWriter)
	}
	for _, w := range writers {
		rows, times := w.Acknowledgements()
		for i, row := range rows {
			acknowledged[row] = times[i]
		}
	}
	return acknowledged, read
}

// servedSince returns the times at which a client was served through a proxy, in order: a commit was acknowledged, or
// a standby cluster answered a query.
func (c *clients) servedSince(then time.Time) []time.Time {
	c.mu.Lock()
	times := slices.Concat(c.readTimes, acknowledgementTimes(c.cluster.writers))
	c.mu.Unlock()
	slices.SortFunc(times, time.Time.Compare)
	return since(times, then)
}

// awaitService reports whether, before the deadline, a client is served whose request began after the call.
func (c *clients) awaitService(deadline time.Time) bool {
	// Each client may have had one request in flight.
	called := time.Now()
	return poll(deadline, 10*time.Millisecond, func() bool { return len(c.servedSince(called)) > hostCount })
}

// acknowledgementTimes returns the times of all acknowledgements, in order.
func acknowledgementTimes(writers []*harness.Writer) (all []time.Time) {
	for _, w := range writers {
		_, times := w.Acknowledgements()
		all = append(all, times...)
	}
	slices.SortFunc(all, time.Time.Compare)
	return all
}

// since returns the ordered times from then on.
func since(times []time.Time, then time.Time) []time.Time {
	first, _ := slices.BinarySearchFunc(times, then, time.Time.Compare)
	return times[first:]
}

// poll reports whether ok returns true before the deadline.
func poll(deadline time.Time, interval time.Duration, ok func() bool) bool {
	for !ok() {
		if time.Now().After(deadline) {
			return false
		}
		time.Sleep(interval)
	}
	return true
}

// A session is a client's connection, which is opened again after an error.
type session struct {
	connInfo string
	conn     *pgconn.PgConn
}

// run runs statements, and returns the first column of their rows.
func (s *session) run(ctx context.Context, limit time.Duration, statements string) (values []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if s.conn == nil {
		if s.conn, err = pgconn.Connect(ctx, s.connInfo); err != nil {
			return nil, err
		}
	}

	results, err := s.conn.Exec(ctx, statements).ReadAll()
	if err != nil {
		s.close()
		return nil, err
	}
	for _, result := range results {
		for _, row := range result.Rows {
			values = append(values, string(row[0]))
		}
	}
	return values, nil
}

func (s *session) close() {
	if s.conn != nil {
		_ = s.conn.Conn().Close() // it may be closed already
		s.conn = nil
	}
}
