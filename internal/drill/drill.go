// Package drill writes rows to a cluster while its master changes, as an application would, and
// measures the effect. Start with Begin.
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
	"stolon/internal/postgresql/pgauth"

	"github.com/lib/pq"
)

// Table is the table that Begin creates and End drops.
const Table = "stolon_drill"

const (
	writePause   = 10 * time.Millisecond
	writeTimeout = 10 * time.Second // a connection without an answer for this long is given up
	endTimeout   = time.Minute      // limit for checking the rows and dropping the table
)

// Writer commits numbered rows one after the other, and connects again at once when its
// connection ends.
type Writer struct {
	connInfo string
	stop     context.CancelFunc
	done     chan struct{}

	mu    sync.Mutex
	acked []int
	times []time.Time // of the acknowledgements
	last  error
}

// Result is what the writer has measured.
type Result struct {
	Rows    int           // acknowledged rows
	Pause   time.Duration // the longest time without an acknowledgement
	Missing []int         // acknowledged rows that are gone
}

// Begin creates the table and starts to write to it. It returns an error if the table exists or
// the server accepts no writes. connInfo is a connection string of libpq, whose environment
// variables supply the rest.
func Begin(connInfo string) (*Writer, error) {
	err := session(connInfo, func(conn *sql.Conn, _ *deadlineDialer) error {
		_, err := conn.ExecContext(context.Background(), "create table "+Table+" (n int primary key)")
		return err
	})
	var refused *pq.Error
	if errors.As(err, &refused) && refused.Code == "42P07" {
		return nil, fmt.Errorf("table %s already exists, perhaps from an interrupted drill; drop it unless another drill is running", Table)
	}
	if err != nil {
		return nil, fmt.Errorf("create table %s: %w", Table, err)
	}
	ctx, stop := context.WithCancel(context.Background())
	w := &Writer{connInfo: connInfo, stop: stop, done: make(chan struct{})}
	go w.run(ctx)
	return w, nil
}

// Await returns when n rows have been acknowledged after then. It returns an error if ctx ends
// first.
func (w *Writer) Await(ctx context.Context, then time.Time, n int) error {
	t := time.NewTicker(writePause)
	defer t.Stop()
	for {
		w.mu.Lock()
		since, last := len(w.times), w.last
		if i := slices.IndexFunc(w.times, func(at time.Time) bool { return at.After(then) }); i >= 0 {
			since -= i
		} else {
			since = 0
		}
		w.mu.Unlock()
		if since >= n {
			return nil
		}
		select {
		case <-ctx.Done():
			return errors.Join(fmt.Errorf("rows can't be written: %w", context.Cause(ctx)), last)
		case <-t.C:
		}
	}
}

// End stops writing, looks for acknowledged rows that are missing, and drops the table.
func (w *Writer) End() (Result, error) {
	w.stop()
	<-w.done
	r := Result{Rows: len(w.acked), Pause: longest(w.times)}
	var err error
	for until := time.Now().Add(endTimeout); time.Now().Before(until); time.Sleep(time.Second) {
		err = session(w.connInfo, func(conn *sql.Conn, _ *deadlineDialer) error {
			have, err := numbers(conn)
			if err != nil {
				return err
			}
			r.Missing = slices.DeleteFunc(slices.Clone(w.acked), func(n int) bool { return have[n] })
			_, err = conn.ExecContext(context.Background(), "drop table "+Table)
			return err
		})
		if err == nil {
			return r, nil
		}
	}
	return r, fmt.Errorf("the rows can't be checked, and table %s is left: %w", Table, err)
}

func numbers(conn *sql.Conn) (map[int]bool, error) {
	rows, err := conn.QueryContext(context.Background(), "select n from "+Table)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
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

// longest returns the longest time between two acknowledgements.
func longest(times []time.Time) (pause time.Duration) {
	for i := 1; i < len(times); i++ {
		pause = max(pause, times[i].Sub(times[i-1]))
	}
	return pause
}

func (w *Writer) run(ctx context.Context) {
	defer close(w.done)
	for n := 0; ctx.Err() == nil; mono.Sleep(ctx, writePause) {
		_, err := Write(ctx, w.connInfo, Table, &n, func() {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.acked, w.times = append(w.acked, n), append(w.times, time.Now())
		})
		w.mu.Lock()
		w.last = err
		w.mu.Unlock()
	}
}

// Write inserts rows over one connection until that fails or ctx ends, and calls acked after each
// acknowledged row. *n is the number of the last row. A row without an acknowledgement may exist,
// so its number is not used again. connected reports whether there was a connection.
func Write(ctx context.Context, connInfo, table string, n *int, acked func()) (connected bool, err error) {
	err = session(connInfo, func(conn *sql.Conn, dial *deadlineDialer) error {
		connected = true
		for ctx.Err() == nil {
			*n++
			dial.extend()
			if _, err := conn.ExecContext(context.Background(), "insert into "+table+" values ("+strconv.Itoa(*n)+")"); err != nil {
				return err
			}
			if dial.unsure {
				return fmt.Errorf("row %d was acknowledged without a synchronous standby", *n)
			}
			acked()
			mono.Sleep(ctx, writePause)
		}
		return nil
	})
	return connected, err
}

// connector reads the connection string as libpq does, which uses TLS where the server has it
// unless told otherwise. The user's authentication method isn't known here, so without require_auth
// any is accepted that doesn't send the password in cleartext.
func connector(connInfo string) (pgauth.Connector, error) {
	c, err := pq.NewConfig(connInfo)
	if err != nil {
		return pgauth.Connector{}, err
	}
	// lib/pq takes the keyword for a parameter of the server.
	policy, err := pgauth.ParsePolicy(cmp.Or(c.Runtime["require_auth"], conf.AnyButCleartext))
	delete(c.Runtime, "require_auth")
	return pgauth.Connector{Config: c, Policy: policy}, err
}

// session calls use with a single connection, so that database/sql repeats no statement.
func session(connInfo string, use func(*sql.Conn, *deadlineDialer) error) error {
	c, err := connector(connInfo)
	if err != nil { // whose text may have a part of the password
		return errors.New(`invalid connection string; use a form such as "host=db port=5432 user=app dbname=app"`)
	}
	dial := &deadlineDialer{}
	c.Dial = dial.dial
	db := sql.OpenDB(pq.ConnectorWithNoticeHandler(c, func(e *pq.Error) {
		dial.unsure = dial.unsure || strings.Contains(e.Message, "synchronous replication")
	}))
	defer db.Close()
	conn, err := db.Conn(context.Background())
	if err != nil {
		return err
	}
	defer conn.Close()
	return use(conn, dial)
}

// deadlineDialer sets a deadline for the connection, which each statement extends. With a context
// instead, lib/pq would send a cancel request. That ends a wait for synchronous replication, so
// the row would be acknowledged without it.
type deadlineDialer struct {
	conn   net.Conn
	unsure bool // a commit was acknowledged without a standby (doc/protocol.md C5)
}

func (d *deadlineDialer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := (&net.Dialer{Timeout: writeTimeout}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	d.conn = c
	d.extend()
	return c, nil
}

func (d *deadlineDialer) extend() { _ = d.conn.SetDeadline(time.Now().Add(writeTimeout)) }
