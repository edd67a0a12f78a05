package drill

import (
	"net"
	"strings"
	"testing"
	"time"

	"stolon/tests/lib/impostor"
)

func TestLongestGap(t *testing.T) {
	at := time.Now()
	times := []time.Time{at, at.Add(time.Second), at.Add(4 * time.Second), at.Add(5 * time.Second)}
	if got := longestGap(times); got != 3*time.Second {
		t.Errorf("longest = %s, want 3s", got)
	}
	if got := longestGap(nil); got != 0 {
		t.Errorf("longest without rows = %s", got)
	}
}

// declineTLS acts as a server without TLS. It sends 'S' to received for an SSLRequest, and 'P' for a startup packet,
// after which it closes the connection.
func declineTLS(conn net.Conn, received chan<- byte) {
	defer func() { _ = conn.Close() }()
	request := make([]byte, 8)
	for {
		if _, err := conn.Read(request); err != nil {
			return
		}
		if request[4] != 4 { // the code of an SSLRequest is 1234.5679
			received <- 'P'
			return
		}
		received <- 'S'
		_, _ = conn.Write([]byte("N"))
	}
}

// Like psql, the writer falls back to an unencrypted connection.
func TestTLSIsPreferredButOptional(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	received := make(chan byte, 9)
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go declineTLS(conn, received)
		}
	}()
	_, port, _ := net.SplitHostPort(l.Addr().String())
	for mode, want := range map[string]string{"": "SP", " sslmode=disable": "P"} {
		if _, err := Start("host=127.0.0.1 user=a dbname=b port="+port+mode, nil); err == nil {
			t.Error("connected to a server that closes at once")
		}
		for _, b := range []byte(want) {
			select {
			case got := <-received:
				if got != b {
					t.Errorf("with %q the server is sent %c, want %c", mode, got, b)
				}
			case <-time.After(10 * time.Second):
				t.Fatalf("with %q the server is not sent %c", mode, b)
			}
		}
	}
}

func TestPasswordIsSentInCleartextOnlyOnRequest(t *testing.T) {
	for option, want := range map[string]bool{"": false, " require_auth=md5": false, " require_auth=password": true} {
		server := impostor.Listen(t, "tcp", "127.0.0.1:0", impostor.Cleartext(), nil)
		_, port, _ := net.SplitHostPort(server.Addr().String())
		_, err := Start("host=127.0.0.1 user=a password=s3cret port="+port+option, nil)
		if sent := len(server.Received()) > 0; sent != want || len(server.Startups()) == 0 {
			t.Errorf("with %q the server received %q (%v), want the password: %t", option, server.Received(), err, want)
		}
	}
}

// PostgreSQL refuses a login with a parameter that it doesn't know.
func TestTCPKeywordsAreNotSentToTheServer(t *testing.T) {
	server := impostor.Listen(t, "tcp", "127.0.0.1:0", impostor.Cleartext(), nil)
	_, err := Start("postgresql://a@"+server.Addr().String()+
		"/b?tcp_user_timeout=3000&keepalives_idle=2&keepalives_interval=1", nil)

	got := strings.Join(server.Startups(), "")
	if got == "" || strings.Contains(got, "keepalives") || strings.Contains(got, "tcp_user_timeout") {
		t.Errorf("the server received the startup packets %q (%v), want one without TCP keywords", got, err)
	}
}
