//go:build integration

package drivers

import (
	"bufio"
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"stolon/tests/lib/harness"
	"stolon/tests/lib/network"
)

// A statement that changes nothing times out, but ends before its cancel request arrives. The request arrives while the
// next statement of the same pool waits for the standby.
func TestLateCancelRequestDoesNotEndTheWaitOfTheNextCommit(t *testing.T) {
	network.Require(t)
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 2, Proxies: 1, Spec: harness.FastSpec(harness.Spec{"synchronousReplication": true}),
	})
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()
	c.AwaitRoute(waitTimeout, master)
	proxy := c.Proxies[0].SQL()
	proxy.Query("create table transactions (id text primary key); insert into transactions values ('existing')")
	standbys[0].KillBoth()

	relay := startCancelRelay(t, net.JoinHostPort(proxy.Host, proxy.Port))
	user := url.UserPassword(harness.Superuser, harness.SuperuserPassword).String()
	write, err := connectCase("postgresql://"+user+"@"+relay.address+"/postgres?sslmode=disable&application_name=a",
		"pgx-sql/cancel/autocommit")
	if err != nil {
		t.Fatal(err)
	}
	if err := write(t.Context(), "existing"); err != nil { // pgx prepares the statement
		t.Fatal(err)
	}
	const waiting = "select count(*) from pg_stat_activity where application_name = 'a' and wait_event = "
	result := make(chan error, 1)

	locker := proxy.Session()
	locker("begin; lock transactions in share mode")
	ctx, cancel := context.WithCancel(t.Context())
	go func() { result <- write(ctx, "existing") }()
	proxy.AwaitQuery(waitTimeout, waiting+"'relation'", "1")
	cancel()
	harness.Await(t, waitTimeout, "a cancel request is sent", func() (string, bool) { return "", relay.held.Load() })
	locker("rollback")
	<-result

	go func() { result <- write(t.Context(), "new") }()
	proxy.AwaitQuery(waitTimeout, waiting+"'SyncRep'", "1")
	close(relay.release)
	harness.Await(t, waitTimeout, "the request is delivered", func() (string, bool) { return "", !relay.held.Load() })

	select {
	case err := <-result:
		t.Errorf("the commit has returned %v without a standby", err)
	case <-time.After(clientTimeout):
		proxy.AwaitQuery(waitTimeout, waiting+"'SyncRep'", "1")
	}
}

// A cancelRelay forwards unencrypted connections, but holds a cancel request until release is closed.
type cancelRelay struct {
	address string
	release chan struct{}
	held    atomic.Bool // a cancel request has arrived, and the server has not processed it yet
}

func startCancelRelay(t *testing.T, target string) *cancelRelay {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })

	r := &cancelRelay{address: listener.Addr().String(), release: make(chan struct{})}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go r.forward(client, target)
		}
	}()
	return r
}

func (r *cancelRelay) forward(client net.Conn, target string) {
	defer client.Close()
	const cancelRequestCode = 80877102
	reader := bufio.NewReader(client)
	if header, err := reader.Peek(8); err == nil && binary.BigEndian.Uint32(header[4:]) == cancelRequestCode {
		r.held.Store(true)
		defer r.held.Store(false)
		<-r.release
	}

	server, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer server.Close()
	go func() { _, _ = io.Copy(server, reader) }()
	_, _ = io.Copy(client, server)
}
