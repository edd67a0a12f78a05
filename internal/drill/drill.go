// Package drill writes rows to a cluster while its master changes, as an application would, and measures the effect. It
// implements the client of "stolonctl drill". Start with Start, which returns a Writer; Writer.Finish returns the
// measurement.
package drill

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"stolon/internal/mono"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/pgwire"

	"github.com/lib/pq"
)

// Table is the table that Start creates and Finish drops.
const Table = "stolon_drill"

const (
	writeInterval = 10 * time.Millisecond
	writeTimeout  = 10 * time.Second // a connection without an answer for this long is closed
	finishTimeout = time.Minute      // for checking the rows and dropping the table
)

// duplicateTable is the SQLSTATE of "create table" for a table that exists.
const duplicateTable = "42P07"

// Writer commits numbered rows one after the other, and connects again at once when its
// connection ends.
type Writer struct {
	connInfo string
	stop     context.CancelFunc
	done     chan struct{}

	mu       sync.Mutex
	acked    []int // numbers of the acknowledged rows
	ackTimes []time.Time
	lastErr  error
}

// Result is what the writer has measured.
type Result struct {
	Rows       int           // acknowledged rows
	LongestGap time.Duration // the longest time without an acknowledgement
	Missing    []int         // numbers of the acknowledged rows that the table lacks
}

// Start creates the table and starts to write to it. It returns an error if the table exists or
// the server accepts no writes. connInfo is a connection string of libpq, whose environment
// variables supply the rest.
func Start(connInfo string) (*Writer, error) {
	err := withConnection(connInfo, func(conn *sql.Conn, _ *deadlineDialer) error {
		_, err := conn.ExecContext(context.Background(), "create table "+Table+" (n int primary key)")
		return err
	})
	if pqErr, ok := errors.AsType[*pq.Error](err); ok && pqErr.Code == duplicateTable {
		return nil, fmt.Errorf("table %s already exists, perhaps from an interrupted drill; "+
			"drop it unless another drill is running", Table)
	}
	if err != nil {
		return nil, fmt.Errorf("create table %s: %w", Table, err)
	}
	ctx, stop := context.WithCancel(context.Background())
	w := &Writer{connInfo: connInfo, stop: stop, done: make(chan struct{})}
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

// Finish stops writing, checks for acknowledged rows that are missing, and drops the table.
func (w *Writer) Finish() (Result, error) {
	w.stop()
	<-w.done
	r := Result{Rows: len(w.acked), LongestGap: longestGap(w.ackTimes)}
	var err error
	for until := time.Now().Add(finishTimeout); time.Now().Before(until); time.Sleep(time.Second) {
		err = withConnection(w.connInfo, func(conn *sql.Conn, _ *deadlineDialer) error {
			present, err := readRows(conn)
			if err != nil {
				return err
			}
			r.Missing = slices.DeleteFunc(slices.Clone(w.acked), func(n int) bool { return present[n] })
			_, err = conn.ExecContext(context.Background(), "drop table "+Table)
			return err
		})
		if err == nil {
			return r, nil
		}
	}
	return r, fmt.Errorf("the rows can't be checked, and table %s is left: %w", Table, err)
}

// readRows returns the numbers of the rows in the table.
func readRows(conn *sql.Conn) (map[int]bool, error) {
	rows, err := conn.QueryContext(context.Background(), "select n from "+Table)
	if err != nil {
		return nil, err
	}
	defer func() { _ = rows.Close() }() // rows.Err reports failures
	out := map[int]bool{}
	for rows.Next() {
		var n int
		if err := rows.Scan(&n); err != nil {
			return nil, err
		}
		out[n] = true
	}
	return out, rows.Err()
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
		_, err := Write(ctx, w.connInfo, Table, &n, func() {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.acked = append(w.acked, n)
			w.ackTimes = append(w.ackTimes, time.Now())
		})
		w.mu.Lock()
		w.lastErr = err
		w.mu.Unlock()
	}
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
				return fmt.Errorf("row %d was acknowledged without a synchronous standby", *n)
			}
			acked()
			mono.Sleep(ctx, writeInterval)
		}
		return nil
	})
	return connected, err
}

// connector reads the connection string as libpq does, which by default uses TLS if the server supports it. The user's
// authentication method isn't known here, so without require_auth the connector accepts every method that doesn't send
// the password in cleartext.
func connector(connInfo string) (pgwire.Connector, error) {
	c, err := pq.NewConfig(connInfo)
	if err != nil {
		return pgwire.Connector{}, err
	}
	// lib/pq would send this keyword to the server as a parameter.
	policy, err := pgwire.ParseAuthPolicy(cmp.Or(c.Runtime["require_auth"], conf.AnyButCleartext))
	delete(c.Runtime, "require_auth")
	return pgwire.Connector{Config: c, Policy: policy}, err
}

// withConnection calls use with a single connection, so that database/sql repeats no statement.
func withConnection(connInfo string, use func(*sql.Conn, *deadlineDialer) error) error {
	c, err := connector(connInfo)
	tcp, tcpErr := takeTCPOptions(c.Config.Runtime)
	if err != nil || tcpErr != nil { // these errors are not shown, as they may quote the password
		return errors.New(`invalid connection string; use a form such as "host=db port=5432 user=app dbname=app"`)
	}
	dial := &deadlineDialer{tcp: tcp}
	c.Dial = dial.dial
	db := sql.OpenDB(pq.ConnectorWithNoticeHandler(c, func(e *pq.Error) {
		dial.unreplicated = dial.unreplicated || strings.Contains(e.Message, "synchronous replication")
	}))
	defer func() { _ = db.Close() }()
	conn, err := db.Conn(context.Background())
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	return use(conn, dial)
}

// deadlineDialer sets a deadline for the connection, which each statement extends. If a context limited the statement
// instead, lib/pq would send a cancel request. A cancel request ends the wait for synchronous replication, so the row
// would be acknowledged before a standby has it.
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
