package harness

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
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/lib/pq"

	"stolon/internal/drill"
	"stolon/internal/mono"
)

// queryTimeout is the default timeout of a statement.
const queryTimeout = 10 * time.Second

// loadTimeout is the timeout of a bulk load, which shares the processors with the loads of parallel tests.
const loadTimeout = time.Minute

// A Server is an instance or a proxy, with the credentials to connect to it.
type Server struct {
	Host     string
	Port     string
	User     string
	Password string

	mode    string // sslmode, "" for disable
	options string // further keywords of the connection string
	tcp     string // those that only a Writer supports
	t       testing.TB
	cluster *Cluster // nil unless the server is one of its proxies

	retryDelay time.Duration // which a Writer adds to reconnectInterval
}

// ServerAt returns a server on a loopback port that doesn't belong to a Cluster.
func ServerAt(t testing.TB, port int, user string) Server {
	return Server{Host: "127.0.0.1", Port: strconv.Itoa(port), User: user, t: t}
}

// HostList returns a client that tries the instances in turn until one accepts writes. It has the credentials of the
// first, and skips a silent host after 1 s.
func HostList(instances ...Server) Server {
	list := instances[0].With("target_session_attrs=read-write connect_timeout=1")
	for _, s := range instances[1:] {
		list.Host += "," + s.Host
		list.Port += "," + s.Port
	}
	// Each attempt logs in to every standby. Without a delay, that would occupy a core during the failover.
	list.retryDelay = 40 * time.Millisecond
	return list
}

// As returns a copy that connects as another user.
func (s Server) As(user, password string) Server {
	s.User, s.Password = user, password
	return s
}

// TLS returns a copy that connects with TLS.
func (s Server) TLS() Server {
	s.mode = "require"
	return s
}

// With returns a copy with further keywords in its connection string, such as "sslcert=FILE". They
// replace those of an earlier call.
func (s Server) With(options string) Server {
	s.options = options
	return s
}

// WithTCPTimeouts returns a copy whose Writers have the TCP settings of
// doc/getting-started/applications.md.
func (s Server) WithTCPTimeouts() Server {
	s.tcp = " tcp_user_timeout=3000 keepalives_idle=2 keepalives_interval=1"
	return s
}

// ConnInfo returns a libpq connection string.
func (s Server) ConnInfo() string { return s.dsn() }

func (s Server) dsn() string {
	password := strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(s.Password)
	return fmt.Sprintf("host=%s port=%s user=%s password='%s' dbname=postgres sslmode=%s connect_timeout=5 %s", s.Host,
		s.Port, s.User, password, cmp.Or(s.mode, "disable"), s.options)
}

// Try runs one statement on a new connection and returns its rows, columns
// separated by "|" and rows by newlines.
func (s Server) Try(timeout time.Duration, statement string) (string, error) {
	var out string
	err := s.connect(timeout, func(conn *sql.Conn) error {
		rows, err := conn.QueryContext(context.Background(), statement)
		if err != nil {
			return err
		}
		defer rows.Close()
		out, err = text(rows)
		return err
	})
	return out, err
}

// Connect opens a session and closes it.
func (s Server) Connect(timeout time.Duration) error {
	return s.connect(timeout, func(*sql.Conn) error { return nil })
}

func (s Server) connect(timeout time.Duration, use func(*sql.Conn) error) error {
	c, err := pq.NewConnector(s.dsn())
	if err != nil {
		return err
	}
	// A deadline rather than a context: lib/pq answers the end of a context by
	// a cancel request, which doesn't end a wait for synchronous replication.
	c.Dialer(&deadlineDialer{timeout: timeout})
	db := sql.OpenDB(c)
	defer db.Close()
	// Pinned, so that database/sql does not run a statement a second time.
	conn, err := db.Conn(context.Background())
	if err != nil {
		return err
	}
	defer conn.Close()
	return use(conn)
}

// Hold runs statements on a connection that stays open until the test ends.
func (s Server) Hold(statements string) {
	s.t.Helper()
	s.Session()(statements)
}

// Session returns a function that runs statements on one connection, which stays open until the test ends.
func (s Server) Session() (run func(statements string)) {
	s.t.Helper()
	db, err := sql.Open("postgres", s.dsn())
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { db.Close() })
	db.SetMaxOpenConns(1)
	return func(statements string) {
		s.t.Helper()
		if _, err := db.Exec(statements); err != nil {
			s.t.Fatalf("port %s: %s: %v", s.Port, statements, err)
		}
	}
}

// StartQuery sends a query and never reads its result. It returns the process ID of the backend, whose connection stays
// open until the test ends.
func (s Server) StartQuery(query string) (pid int) {
	s.t.Helper()
	conn, err := pgconn.Connect(s.t.Context(), s.dsn())
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = conn.Conn().Close() })
	conn.Exec(s.t.Context(), query)
	return int(conn.PID())
}

// ExhaustConnections opens connections until the server rejects one, and returns a function that
// closes them.
func (s Server) ExhaustConnections() (free func()) {
	s.t.Helper()
	var all []*sql.DB
	free = func() {
		for _, db := range all {
			db.Close()
		}
	}
	s.t.Cleanup(free)
	for range 1000 {
		db, err := sql.Open("postgres", s.dsn())
		if err != nil {
			s.t.Fatal(err)
		}
		all = append(all, db)
		switch err := db.Ping(); {
		case isTooManyConnections(err):
			return free
		case err != nil:
			s.t.Fatalf("port %s: connection %d: %v", s.Port, len(all), err)
		}
	}
	s.t.Fatalf("port %s: %d connections, and it takes more", s.Port, len(all))
	return nil
}

// isTooManyConnections reports whether the server has rejected a login because it is full.
func isTooManyConnections(err error) bool {
	var rejection *pq.Error
	return errors.As(err, &rejection) && rejection.Code == "53300"
}

// StallLogins opens connections that send nothing until the server rejects a login, and returns a function that closes
// them. That takes about twice the sum of max_connections and max_wal_senders. The test fails if 1000 are too few.
func (s Server) StallLogins() (free func()) {
	s.t.Helper()
	var all []net.Conn
	free = func() {
		for _, conn := range all {
			conn.Close()
		}
	}
	s.t.Cleanup(free)
	for range 5 {
		for range 200 {
			conn, err := net.Dial("tcp", net.JoinHostPort(s.Host, s.Port))
			if err != nil {
				s.t.Fatal(err)
			}
			all = append(all, conn)
		}
		switch err := s.Connect(time.Minute); { // the postmaster first forks a process for each earlier connection
		case isTooManyConnections(err):
			return free
		case err != nil:
			s.t.Fatalf("port %s: login after %d stalled ones: %v", s.Port, len(all), err)
		}
	}
	s.t.Fatalf("port %s: %d logins are stalled, and it accepts more", s.Port, len(all))
	return nil
}

func text(rows *sql.Rows) (string, error) {
	cols, err := rows.Columns()
	if err != nil {
		return "", err
	}
	var lines []string
	for rows.Next() {
		values := make([]sql.NullString, len(cols))
		into := make([]any, len(cols))
		for i := range values {
			into[i] = &values[i]
		}
		if err := rows.Scan(into...); err != nil {
			return "", err
		}
		var row []string
		for _, v := range values {
			row = append(row, v.String)
		}
		lines = append(lines, strings.Join(row, "|"))
	}
	return strings.Join(lines, "\n"), rows.Err()
}

// Query is like Try, but fails the test on an error.
func (s Server) Query(statement string) string {
	s.t.Helper()
	got, err := s.Try(queryTimeout, statement)
	if err != nil {
		s.t.Fatalf("port %s: %s: %v", s.Port, statement, err)
	}
	return got
}

// Load runs a statement that writes many rows, and ends the test if it fails.
func (s Server) Load(statement string) {
	s.t.Helper()
	if _, err := s.Try(loadTimeout, statement); err != nil {
		s.t.Fatalf("port %s: %s: %v", s.Port, statement, err)
	}
}

// AwaitQuery waits until the statement succeeds with want.
func (s Server) AwaitQuery(timeout time.Duration, statement, want string) {
	s.t.Helper()
	Await(s.t, timeout, fmt.Sprintf("port %s answers %q with %q", s.Port, statement, want), func() (string, bool) {
		return s.answers(statement, want)
	})
}

// HasStandbys reports whether one of the servers is a primary with n streaming standbys, and describes
// what it has observed.
func HasStandbys(n int, servers ...Server) (observed string, ok bool) {
	const query = "select pg_is_in_recovery(), count(*) from pg_stat_replication where state = 'streaming'"
	for _, s := range servers {
		answer, ok := s.answers(query, fmt.Sprint("false|", n))
		if ok {
			return answer, true
		}
		observed += answer + "; "
	}
	return observed, false
}

// answers runs the query once, and returns its result and whether that is want.
func (s Server) answers(statement, want string) (observed string, ok bool) {
	got, err := s.Try(queryTimeout, statement)
	if err != nil {
		return fmt.Sprintf("port %s: %v", s.Port, err), false
	}
	return fmt.Sprintf("port %s answers %q with %q", s.Port, statement, got), got == want
}

// deadlineDialer opens connections with a fixed deadline.
type deadlineDialer struct {
	timeout time.Duration // from the dial; 0 is none
}

func (d *deadlineDialer) Dial(network, address string) (net.Conn, error) {
	return d.DialTimeout(network, address, 5*time.Second)
}

func (d *deadlineDialer) DialTimeout(network, address string, timeout time.Duration) (net.Conn, error) {
	c, err := net.DialTimeout(network, address, timeout)
	if err != nil || d.timeout == 0 {
		return c, err
	}
	return &deadlineConn{Conn: c, until: time.Now().Add(d.timeout)}, nil
}

// deadlineConn ignores deadlines set by others, that is by lib/pq.
type deadlineConn struct {
	net.Conn
	until time.Time
}

func (c *deadlineConn) SetDeadline(time.Time) error { return c.Conn.SetDeadline(c.until) }

// A Writer commits numbered rows one after the other, reconnecting at once
// when its connection ends, and remembers what was acknowledged.
type Writer struct {
	servers []Server
	stop    context.CancelFunc
	done    chan struct{}
	delay   atomic.Int64 // a time.Duration; see Throttle
	paused  atomic.Bool

	mu    sync.Mutex
	acked []int       // numbers
	times []time.Time // of the acknowledgements
	conns int         // closed connections
	fails int         // of those, failed connection attempts
	fail  error       // of the last of these
	last  error
}

// reconnectInterval is the delay before a Writer reconnects.
const reconnectInterval = 10 * time.Millisecond

// StartWriter creates the table "written" and writes to it until Stop is called or the test ends. When
// a server fails, it tries the next one. If the first is a proxy, the test fails when the cluster is shown as
// healthy although the writer has long been failing.
func StartWriter(servers ...Server) *Writer { return StartWriterFrom(0, servers...) }

// StartWriterFrom is like StartWriter, with row numbers that start after first, for concurrent
// writers.
func StartWriterFrom(first int, servers ...Server) *Writer {
	servers[0].t.Helper()
	servers[0].Query("create table if not exists written (n int primary key)")
	return startWriter(first, servers)
}

// StartWriterOfExistingTable is like StartWriterFrom for a server that need not accept writes yet. It doesn't check
// the status.
func StartWriterOfExistingTable(first int, server Server) *Writer {
	server.cluster = nil
	return startWriter(first, []Server{server})
}

func startWriter(first int, servers []Server) *Writer {
	ctx, cancel := context.WithCancel(context.Background())
	w := &Writer{servers: servers, stop: cancel, done: make(chan struct{})}
	servers[0].t.Cleanup(w.Stop)
	go w.run(ctx, first)
	return w
}

// Throttle adds a delay after each row and before each reconnection.
func (w *Writer) Throttle(delay time.Duration) { w.delay.Store(int64(delay)) }

// SetPaused makes the writer wait after its next acknowledgement, with its session open, or lets it continue.
func (w *Writer) SetPaused(paused bool) { w.paused.Store(paused) }

// Stop stops the writer.
func (w *Writer) Stop() {
	w.stop()
	<-w.done
}

func (w *Writer) run(ctx context.Context, n int) {
	defer close(w.done)
	if c := w.servers[0].cluster; c != nil {
		var watchdog sync.WaitGroup
		defer watchdog.Wait()
		watchdog.Go(func() { w.checkStatus(ctx, c) })
	}

	for i := 0; ctx.Err() == nil; i++ {
		s := w.servers[i%len(w.servers)]
		connected, err := drill.Write(ctx, s.dsn()+s.tcp, "written", &n, func() {
			w.mu.Lock()
			w.acked, w.times = append(w.acked, n), append(w.times, time.Now())
			w.mu.Unlock()
			time.Sleep(time.Duration(w.delay.Load()))
			for w.paused.Load() && ctx.Err() == nil {
				time.Sleep(reconnectInterval)
			}
		})
		w.mu.Lock()
		w.conns, w.last = w.conns+1, err
		if !connected {
			w.fails, w.fail = w.fails+1, err
		}
		w.mu.Unlock()
		mono.Sleep(ctx, reconnectInterval+s.retryDelay+time.Duration(w.delay.Load()))
	}
}

// Acked returns the number of acknowledged rows.
func (w *Writer) Acked() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.acked)
}

// Acknowledgements returns the acknowledged rows, and when each was acknowledged.
func (w *Writer) Acknowledgements() (rows []int, times []time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.acked), slices.Clone(w.times)
}

// Connections returns the number of connections that have closed.
func (w *Writer) Connections() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.conns
}

// FailedConnects returns the number of failed connection attempts, and the last error.
func (w *Writer) FailedConnects() (n int, last error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.fails, w.fail
}

// FirstSince returns when the first row after then was acknowledged, or the zero time.
func (w *Writer) FirstSince(then time.Time) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, at := range w.times {
		if at.After(then) {
			return at
		}
	}
	return time.Time{}
}

// AwaitRows waits until n more rows are acknowledged.
func (w *Writer) AwaitRows(t testing.TB, timeout time.Duration, n int) {
	t.Helper()
	want := w.Acked() + n
	Await(t, timeout, fmt.Sprintf("%d more rows are written", n), func() (string, bool) {
		w.mu.Lock()
		defer w.mu.Unlock()
		return fmt.Sprintf("%d of %d; last error: %v", len(w.acked), want, w.last), len(w.acked) >= want
	})
}

// AwaitRowsSince waits until n rows are acknowledged after then.
func (w *Writer) AwaitRowsSince(t testing.TB, timeout time.Duration, then time.Time, n int) {
	t.Helper()
	Await(t, timeout, fmt.Sprintf("%d rows are written again", n), func() (string, bool) {
		w.mu.Lock()
		defer w.mu.Unlock()
		i := len(w.times)
		for i > 0 && w.times[i-1].After(then) {
			i--
		}
		return fmt.Sprintf("%d; last error: %v", len(w.times)-i, w.last), len(w.times)-i >= n
	})
}

// Gap returns the longest time without an acknowledgement since then.
func (w *Writer) Gap(since time.Time) time.Duration { return Gap(since, w) }

// Gap returns the longest time since then in which none of the writers got an acknowledgement.
func Gap(since time.Time, writers ...*Writer) time.Duration {
	times := []time.Time{since, time.Now()}
	for _, w := range writers {
		w.mu.Lock()
		first, _ := slices.BinarySearchFunc(w.times, since, time.Time.Compare)
		times = append(times, w.times[first:]...)
		w.mu.Unlock()
	}
	slices.SortFunc(times, time.Time.Compare)

	var gap time.Duration
	for i := 1; i < len(times); i++ {
		gap = max(gap, times[i].Sub(times[i-1]))
	}
	return gap
}

// Lost returns the acknowledged rows that the server lacks.
func (w *Writer) Lost(s Server) []int {
	s.t.Helper()
	return w.LostBetween(s, time.Time{}, time.Now())
}

// LostBetween is like Lost, for the rows that were acknowledged between two instants.
func (w *Writer) LostBetween(s Server, from, to time.Time) []int {
	s.t.Helper()
	w.mu.Lock()
	first, _ := slices.BinarySearchFunc(w.times, from, time.Time.Compare)
	end, _ := slices.BinarySearchFunc(w.times, to, time.Time.Compare)
	acked := slices.Clone(w.acked[first:end])
	w.mu.Unlock()
	if len(acked) == 0 {
		return nil
	}

	rows := s.Query(fmt.Sprintf("select n from written where n between %d and %d", acked[0], acked[len(acked)-1]))
	have := map[string]bool{}
	for n := range strings.SplitSeq(rows, "\n") {
		have[n] = true
	}
	var lost []int
	for _, n := range acked {
		if !have[strconv.Itoa(n)] {
			lost = append(lost, n)
		}
	}
	return lost
}

// WantAll stops the writing and fails the test if the server lacks an
// acknowledged row.
func (w *Writer) WantAll(t testing.TB, s Server) {
	t.Helper()
	w.Stop()
	if lost := w.Lost(s); len(lost) > 0 {
		t.Errorf("of %d acknowledged rows %d are lost: %v", w.Acked(), len(lost), lost)
	}
}
