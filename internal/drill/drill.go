// Package drill writes rows to a cluster while its master changes, as an application would, and measures the effect. It
// implements the client of "stolonctl drill". Start with Start, which returns a Writer; Writer.Finish returns the
// measurement.
package drill

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"stolon/internal/mono"
	"stolon/internal/postgresql/pgwire"

	"github.com/lib/pq"
)

// Table is the table that Start creates and Writer.DropTable drops.
const Table = "stolon_drill"

const (
	writeInterval = 10 * time.Millisecond
	writeTimeout  = 10 * time.Second // a connection without an answer for this long is closed
	finishTimeout = time.Minute      // for checking the rows, and again for dropping the table

	// MinPause is the shortest time without an acknowledgement that counts as a Pause.
	MinPause = 250 * time.Millisecond
)

// SQLSTATEs.
const (
	undefinedTable = "42P01"
	duplicateTable = "42P07"
)

// Writer commits numbered rows one after the other, and connects again at once when its
// connection ends.
type Writer struct {
	connInfo  string
	onPause   func(Pause)
	stop      context.CancelFunc
	done      chan struct{}
	createdAt time.Time // when the creation of the table was acknowledged

	mu       sync.Mutex
	acked    []int // numbers of the acknowledged rows
	ackTimes []time.Time
	lastErr  error
	errors   map[string]int // Result.Errors
}

// A Pause is a time without an acknowledgement.
type Pause struct {
	Began    time.Time
	Duration time.Duration
}

// Result is what the writer has measured.
type Result struct {
	Rows       int           // acknowledged rows
	LongestGap time.Duration // the longest time without an acknowledgement
	Missing    []int         // numbers of the acknowledged rows that the table lacks
	// Errors counts the failed connection attempts and statements, by their message.
	Errors map[string]int
	// Unfinished is the pause in which the writer was stopped, or the zero value.
	Unfinished Pause
}

// Start creates the table and starts to write to it. It returns an error if the table exists or
// the server accepts no writes. connInfo is a connection string of libpq, whose environment
// variables supply the rest. onPause, unless nil, is called when a Pause has ended. The next row waits for it.
func Start(connInfo string, onPause func(Pause)) (*Writer, error) {
	err := withConnection(connInfo, func(conn *sql.Conn, _ *deadlineDialer) error {
		_, err := conn.ExecContext(context.Background(), "create table "+Table+" (n int primary key)")
		return err
	})
	if hasCode(err, duplicateTable) {
		return nil, fmt.Errorf("table %s already exists, perhaps from an interrupted drill; "+
			"drop it unless another drill is running", Table)
	}
	if err != nil {
		return nil, fmt.Errorf("create table %s: %w", Table, err)
	}
	ctx, stop := context.WithCancel(context.Background())
	w := &Writer{
		connInfo: connInfo, onPause: onPause, stop: stop, done: make(chan struct{}),
		errors: map[string]int{}, createdAt: time.Now(),
	}
	go w.run(ctx)
	return w, nil
}

// Await returns when n rows have been acknowledged after since. It returns an error if ctx ends first.
func (w *Writer) Await(ctx context.Context, since time.Time, n int) error {
	for {
		count, lastErr := w.ackedAfter(since)
		if count >= n {
			return nil
		}
		if !mono.Sleep(ctx, writeInterval) {
			return errors.Join(fmt.Errorf("rows can't be written: %w", context.Cause(ctx)), lastErr)
		}
	}
}

// ackedAfter returns the number of rows that were acknowledged after since, and why the last connection ended.
func (w *Writer) ackedAfter(since time.Time) (count int, lastErr error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if first := slices.IndexFunc(w.ackTimes, since.Before); first >= 0 {
		count = len(w.ackTimes) - first
	}
	return count, w.lastErr
}

// Finish stops writing, and checks for acknowledged rows that are missing. A commit in progress is awaited for up to
// writeTimeout. If there is an error, the result is valid except for Missing.
func (w *Writer) Finish() (Result, error) {
	w.stop()
	<-w.done
	r := Result{Rows: len(w.acked), Errors: w.errors}
	if pause, isPause := w.pauseUntil(time.Now()); isPause {
		r.Unfinished = pause
	}
	r.LongestGap = max(longestGap(w.ackTimes), r.Unfinished.Duration)

	err := w.retry(func(conn *sql.Conn, dial *deadlineDialer) error {
		present, err := readRows(conn, dial)
		if err == nil {
			r.Missing = slices.DeleteFunc(slices.Clone(w.acked), func(n int) bool { return present[n] })
		}
		return err
	})
	if err != nil {
		return r, fmt.Errorf("the rows can't be checked, and table %s is left: %w", Table, err)
	}
	return r, nil
}

// DropTable drops the table. Call it after Finish. It tries for up to finishTimeout.
func (w *Writer) DropTable() error {
	err := w.retry(func(conn *sql.Conn, _ *deadlineDialer) error {
		_, err := conn.ExecContext(context.Background(), "drop table if exists "+Table)
		return err
	})
	if err != nil {
		return fmt.Errorf("table %s may be left: %w", Table, err)
	}
	return nil
}

// retry calls use with a new connection until it succeeds, for up to finishTimeout.
func (w *Writer) retry(use func(*sql.Conn, *deadlineDialer) error) error {
	for until := time.Now().Add(finishTimeout); ; time.Sleep(time.Second) {
		if err := withConnection(w.connInfo, use); err == nil || time.Now().After(until) {
			return err
		}
	}
}

// readRows returns the numbers of the rows in the table. There are none if a failover has lost the table itself.
func readRows(conn *sql.Conn, dial *deadlineDialer) (map[int]bool, error) {
	present := map[int]bool{}
	rows, err := conn.QueryContext(context.Background(), "select n from "+Table)
	if hasCode(err, undefinedTable) {
		return present, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = rows.Close() }() // rows.Err reports failures

	for rows.Next() {
		dial.extend()
		var n int
		if err := rows.Scan(&n); err != nil {
			return nil, err
		}
		present[n] = true
	}
	return present, rows.Err()
}

func hasCode(err error, sqlState string) bool {
	pqErr, ok := errors.AsType[*pq.Error](err)
	return ok && string(pqErr.Code) == sqlState
}

// longestGap returns the longest time between two acknowledgements.
func longestGap(times []time.Time) (gap time.Duration) {
	for i := 1; i < len(times); i++ {
		gap = max(gap, times[i].Sub(times[i-1]))
	}
	return gap
}

// run writes rows until ctx ends, and connects again whenever a connection fails.
func (w *Writer) run(ctx context.Context) {
	defer close(w.done)
	for n := 0; ctx.Err() == nil; mono.Sleep(ctx, writeInterval) {
		_, err := Write(ctx, w.connInfo, Table, &n, func() { w.recordAcknowledgement(n) })

		w.mu.Lock()
		w.lastErr = err
		if err != nil {
			w.errors[describe(err)]++
		}
		w.mu.Unlock()
	}
}

func (w *Writer) recordAcknowledgement(n int) {
	now := time.Now()
	w.mu.Lock()
	pause, isPause := w.pauseUntil(now)
	w.acked = append(w.acked, n)
	w.ackTimes = append(w.ackTimes, now)
	w.mu.Unlock()

	if isPause && w.onPause != nil {
		w.onPause(pause)
	}
}

// pauseUntil returns the time since the last acknowledgement, and whether that is long enough for a Pause.
func (w *Writer) pauseUntil(now time.Time) (p Pause, isPause bool) {
	p.Began = w.createdAt
	if n := len(w.ackTimes); n > 0 {
		p.Began = w.ackTimes[n-1]
	}
	p.Duration = now.Sub(p.Began)
	return p, p.Duration >= MinPause
}

// describe returns the message of an error without the addresses of its connection, which differ each time.
func describe(err error) string {
	if opErr, ok := errors.AsType[*net.OpError](err); ok {
		return opErr.Err.Error()
	}
	if errors.Is(err, driver.ErrBadConn) || errors.Is(err, io.EOF) {
		return "the connection was closed"
	}
	return err.Error()
}

// Write inserts rows over one connection until an insert fails or ctx ends, and calls acked after each acknowledged
// row. *n is the number of the last row. A row without an acknowledgement may exist, so its number is not used again.
// connected reports whether there was a connection.
func Write(ctx context.Context, connInfo, table string, n *int, acked func()) (connected bool, err error) {
	err = withConnection(connInfo, func(conn *sql.Conn, dial *deadlineDialer) error {
		connected = true
		for ctx.Err() == nil {
			*n++
			dial.extend()
			insert := "insert into " + table + " values (" + strconv.Itoa(*n) + ")"
			if _, err := conn.ExecContext(context.Background(), insert); err != nil {
				return err
			}
			if dial.unreplicated {
				return errors.New("the wait for the synchronous standby was canceled, so a row doesn't count as acknowledged")
			}
			acked()
			mono.Sleep(ctx, writeInterval)
		}
		return nil
	})
	return connected, err
}

// newConnector reads the connection string as libpq does, which by default uses TLS if the server supports it.
func newConnector(connInfo string) (pgwire.Connector, *deadlineDialer, error) {
	settings, err := pgwire.Resolve(connInfo)
	if err != nil {
		return pgwire.Connector{}, nil, err
	}
	c, err := pgwire.NewConnector(settings)
	tcp, tcpErr := newTCPDialer(settings)
	dial := &deadlineDialer{tcp: tcp}
	c.Dial = dial.dial
	return c, dial, cmp.Or(err, tcpErr)
}

// withConnection calls use with a single connection, so that database/sql repeats no statement.
func withConnection(connInfo string, use func(*sql.Conn, *deadlineDialer) error) error {
	c, dial, err := newConnector(connInfo)
	if err != nil {
		return fmt.Errorf("the connection string can't be used: %w", err)
	}
	db := sql.OpenDB(pq.ConnectorWithNoticeHandler(c, func(e *pq.Error) {
		dial.unreplicated = dial.unreplicated || e.Routine == "SyncRepWaitForLSN" // the message may be translated
	}))
	defer func() { _ = db.Close() }()
	conn, err := db.Conn(context.Background())
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	dial.extend() // lib/pq clears the deadline if the connection string has a connect_timeout
	return use(conn, dial)
}

// deadlineDialer sets a deadline for the connection, which each statement extends. If a context limited the statement
// instead, lib/pq would send a cancel request. That doesn't limit the wait for a standby, or else, without the commit
// guard, it makes PostgreSQL acknowledge a row that no standby has.
type deadlineDialer struct {
	tcp          net.Dialer
	conn         net.Conn
	unreplicated bool // a commit was acknowledged without a standby (protocol.md C5)
}

func (d *deadlineDialer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := d.tcp.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	d.conn = c
	d.extend()
	return c, nil
}

func (d *deadlineDialer) extend() { _ = d.conn.SetDeadline(time.Now().Add(writeTimeout)) }
