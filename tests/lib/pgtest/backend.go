package pgtest

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"stolon/internal/postgresql/wal"
)

// A backend serves one client. World.mu guards its fields.
//
// The client protocol is PostgreSQL's startup without a password, followed by one-line requests and
// replies:
//
//	I <row>   A                       committed and acknowledged
//	R         V <host> <index> <serial>   the last row that is visible; index -1: none
//	P         A [position]            a ping; a primary sends its flush position
//	          E <why>                 failed
//
// If the connection closes without a reply, the outcome is unknown.
type backend struct {
	instance *Instance
	name     string
	conn     net.Conn
	n        uint64
	busy     bool          // in the middle of a statement
	killed   chan struct{} // closed by kill

	isSuperuser bool
}

// kill kills the process.
func (b *backend) kill() {
	select {
	case <-b.killed:
	default:
		close(b.killed)
		_ = b.conn.Close()
	}
}

func (b *backend) delay(lo, hi time.Duration) time.Duration {
	b.n++
	return durationIn(hashSeed(b.instance.world.opts.Seed, b.n, b.name), lo, hi)
}

// Serve serves a client that has connected; name seeds its delays. It returns
// at once.
func (i *Instance) Serve(conn net.Conn, name string) {
	b := &backend{instance: i, name: name, conn: conn, killed: make(chan struct{})}
	i.world.mu.Lock()
	srv := i.srv
	if srv == nil {
		i.world.mu.Unlock()
		_ = conn.Close()
		return
	}
	srv.backends = append(srv.backends, b)
	i.world.mu.Unlock()
	i.world.wg.Go(func() {
		b.run(srv)
		_ = conn.Close()
		i.world.mu.Lock()
		defer i.world.mu.Unlock()
		is := func(x *backend) bool { return x == b }
		srv.backends = slices.DeleteFunc(srv.backends, is)
		i.orphans = slices.DeleteFunc(i.orphans, is)
	})
}

// sleep blocks the process for d. It returns false if the process was killed.
func (b *backend) sleep(d time.Duration) bool {
	return b.instance.world.sleep(d, b.killed) && b.instance.waitUnfrozen(b.killed)
}

func (b *backend) run(srv *server) {
	if !b.instance.waitPostmasterResponsive(b.killed) || !b.sleep(b.delay(300*time.Microsecond, 3*time.Millisecond)) {
		return
	}
	if !b.handshake(srv) {
		return
	}
	var buf [64]byte
	for {
		n, err := b.conn.Read(buf[:])
		if err != nil || !b.sleep(b.delay(50*time.Microsecond, 500*time.Microsecond)) {
			return
		}
		words := strings.Fields(string(buf[:n]))
		if len(words) == 0 || words[0] != "P" && !b.awaitReadLease(srv) {
			return
		}
		answer := ""
		switch words[0] {
		case "I":
			var row int64
			_, _ = fmt.Sscan(words[1], &row)
			answer = b.runInsert(srv, row)
		case "R":
			answer = b.read(srv)
		case "P":
			answer = b.ping(srv)
		}
		if answer == "" {
			return
		}
		if _, err := b.conn.Write([]byte(answer)); err != nil {
			return
		}
		b.instance.world.mu.Lock()
		b.busy = false
		over := srv.hasExited()
		b.instance.world.mu.Unlock()
		if over {
			return // an orphan ends after its statement
		}
	}
}

// handshake answers the client's startup packet, and reports whether a session was established.
func (b *backend) handshake(srv *server) bool {
	var head [8]byte
	if _, err := io.ReadFull(b.conn, head[:]); err != nil {
		return false
	}
	parameters := make([]byte, binary.BigEndian.Uint32(head[:])-uint32(len(head)))
	if _, err := io.ReadFull(b.conn, parameters); err != nil {
		return false
	}
	if !b.sleep(b.delay(50*time.Microsecond, 500*time.Microsecond)) {
		return false
	}
	if string(head[:]) == encryptionRequest {
		_, _ = io.WriteString(b.conn, "N")
		return false
	}

	b.isSuperuser = strings.Contains(string(parameters), "user\x00"+superuser+"\x00")
	code, refusal := b.admit(srv)
	if code != "57P03" && b.asksForPassword(srv, string(parameters)) {
		_, _ = io.WriteString(b.conn, "R\x00\x00\x00\x08\x00\x00\x00\x03") // AuthenticationCleartextPassword
		return false
	}
	kind, body := "R", string([]byte{0, 0, 0, 0})
	if refusal != "" {
		kind, body = "E", "SFATAL\x00C"+code+"\x00M"+refusal+"\x00\x00"
	}
	answer := append([]byte(kind), binary.BigEndian.AppendUint32(nil, uint32(4+len(body)))...)
	_, err := b.conn.Write(append(answer, body...))
	return err == nil && refusal == ""
}

// admit returns the SQLSTATE and the message with which the login is rejected. The message is "" if it is accepted.
func (b *backend) admit(srv *server) (code, refusal string) {
	b.instance.world.mu.Lock()
	defer b.instance.world.mu.Unlock()
	switch {
	case srv.hasExited():
		return "57P03", "terminated"
	case !srv.ready || srv.stopping:
		return "57P03", "the database system is starting up or shutting down"
	case !b.isSuperuser && !admitsUsers(srv.config.HBA):
		return "28000", "no pg_hba.conf entry"
	}
	return "", ""
}

// asksForPassword reports whether an entry with the method "password" names the user and the database
// in the parameters of a startup packet.
func (b *backend) asksForPassword(srv *server, parameters string) bool {
	b.instance.world.mu.Lock()
	defer b.instance.world.mu.Unlock()
	return slices.ContainsFunc(srv.config.HBA, func(line string) bool {
		f := strings.Fields(line)
		if len(f) != 5 || f[4] != "password" {
			return false
		}
		return strings.HasPrefix(parameters, "user\x00"+f[2]+"\x00database\x00"+f[1]+"\x00")
	})
}

func startupPacket(user string) []byte {
	body := "\x00\x03\x00\x00user\x00" + user + "\x00\x00"
	return append(binary.BigEndian.AppendUint32(nil, uint32(4+len(body))), body...)
}

// Login performs the client's side of the startup on a connection to an instance.
func Login(conn io.ReadWriter) error {
	if _, err := conn.Write(startupPacket("app")); err != nil {
		return err
	}
	var answer [256]byte
	n, err := conn.Read(answer[:])
	if err != nil {
		return err
	}
	if answer[0] != 'R' {
		return fmt.Errorf("login rejected: %q", answer[:n])
	}
	return nil
}

// Insert commits a row over a connection of its own, as the superuser.
func (i *Instance) Insert(row int64) error {
	client, server := net.Pipe()
	defer client.Close()
	i.Serve(server, fmt.Sprintf("insert %d", row))

	ctx := context.Background() // a killed server closes the connection
	if _, err := exchange(ctx, client, string(startupPacket(superuser))); err != nil {
		return err
	}
	reply, err := exchange(ctx, client, fmt.Sprintf("I %d\n", row))
	if err == nil && reply != "A\n" {
		return errors.New(reply)
	}
	return err
}

func (b *backend) ping(srv *server) string {
	b.instance.world.mu.Lock()
	defer b.instance.world.mu.Unlock()
	if srv.hasExited() {
		return ""
	}
	if !srv.primary {
		return "A\n"
	}
	return fmt.Sprintf("A %d\n", uint64(srv.data.end()))
}

func (b *backend) read(srv *server) string {
	b.instance.world.mu.Lock()
	defer b.instance.world.mu.Unlock()
	if srv.hasExited() {
		return ""
	}
	d := srv.data
	for n := d.flushed - 1; n >= 0; n-- {
		if r := d.wal[n]; r.row != 0 && !srv.hidden[r.serial] {
			return fmt.Sprintf("V %s %d %d\n", b.instance.host, n, r.serial)
		}
	}
	return fmt.Sprintf("V %s -1 0\n", b.instance.host)
}

// runInsert executes one statement. Its record is written, flushed and replicated before the row
// becomes visible and the client gets a reply.
func (b *backend) runInsert(srv *server, row int64) string {
	i, w := b.instance, b.instance.world
	w.mu.Lock()
	switch {
	case srv.hasExited():
		w.mu.Unlock()
		return ""
	case !srv.primary:
		w.mu.Unlock()
		return "E cannot execute INSERT in a read-only transaction\n"
	}
	b.busy = true
	w.mu.Unlock()
	long := 3 * time.Millisecond
	if b.delay(0, 50) == 0 {
		long = 2 * time.Second
	}
	if !b.sleep(b.delay(200*time.Microsecond, long)) {
		return ""
	}
	w.mu.Lock()
	if i.data != srv.data || (i.srv != nil && i.srv != srv) {
		w.mu.Unlock()
		return ""
	}
	serial := w.nextSerial()
	n := srv.data.addRecord(serial, row)
	srv.hidden[serial] = true
	splitsRecord := w.opts.PartialRecords && serial%2 == 0
	if splitsRecord && i.srv == srv && srv.data.flushPart(n) {
		srv.broadcast() // WAL senders ship it
	}
	c := Commit{Host: i.host, Row: row, Index: n, Serial: serial, LSN: srv.data.wal[n].end, Time: time.Now()}
	w.mu.Unlock()
	w.opts.Watcher.Committed(c)
	if !b.sleep(b.delay(200*time.Microsecond, 2*time.Millisecond)) || !i.waitDiskWritable(b.killed) {
		return ""
	}
	w.mu.Lock()
	if i.data != srv.data || n >= len(srv.data.wal) || srv.data.wal[n].serial != serial {
		w.mu.Unlock()
		return "" // lost with a crash
	}
	srv.data.flush(n)
	lsn := c.LSN
	orphan := srv.hasExited()
	if !orphan {
		srv.broadcast()
	}
	w.mu.Unlock()
	c.Time = time.Now()
	w.opts.Watcher.Committed(c)
	confirmed := b.waitForSyncRep(srv, lsn)
	w.mu.Lock()
	delete(srv.hidden, serial)
	srv.commits++
	w.mu.Unlock()
	if !confirmed {
		return ""
	}
	return "A\n"
}

// waitForSyncRep waits for the synchronous standbys. It returns false if the wait was interrupted, so
// that the commit is not acknowledged.
func (b *backend) waitForSyncRep(srv *server, lsn wal.LSN) bool {
	b.instance.world.mu.Lock()
	if !srv.syncRepDefined || lsn <= srv.released {
		b.instance.world.mu.Unlock()
		return true
	}
	if srv.hasExited() {
		b.instance.world.mu.Unlock()
		return false // no standby is left to confirm: the wait ends with the postmaster's death
	}
	x := &waiter{lsn: lsn, done: make(chan bool, 1)}
	srv.waiters = append(srv.waiters, x)
	srv.release()
	b.instance.world.mu.Unlock()
	select {
	case ok := <-x.done:
		return ok && b.sleep(b.delay(50*time.Microsecond, time.Millisecond))
	case <-b.killed:
		return false
	}
}
