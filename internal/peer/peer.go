// Package peer implements the protocol of a keeper's peer port, on which proxies request grants
// (protocol.md L3 to L5). It decides nothing.
//
// A client sends one line of JSON, and the server answers with one. Only one request is in progress on a
// connection, and a connection whose request was abandoned is closed, so a response can't be
// attributed to a later request. A connection may stay idle indefinitely.
//
// Start with Serve and Client. They work on any transport that authenticates the server; the programs use ListenTLS and
// DialTLS. The Handler authenticates a client, by the token in its request. Without the server's authentication,
// another server at a keeper's address could grant in that keeper's name.
package peer

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
)

// DefaultPort is the peer port, unless a flag or a conflict selects another.
const DefaultPort = 5490

// maxMessageSize bounds a line, in bytes. It suffices for more than 1,000 DBs.
const maxMessageSize = 16 << 10

// stream exchanges messages over a connection.
type stream struct {
	conn  net.Conn
	lines *bufio.Scanner
}

func newStream(conn net.Conn) *stream {
	lines := bufio.NewScanner(conn)
	lines.Buffer(make([]byte, 512), maxMessageSize)
	return &stream{conn: conn, lines: lines}
}

func (s *stream) send(message any) error { return json.NewEncoder(s.conn).Encode(message) }

// receive decodes the next line. It returns io.EOF if the other end has closed the connection.
func (s *stream) receive(message any) error {
	if !s.lines.Scan() {
		if err := s.lines.Err(); err != nil {
			return err
		}
		return io.EOF
	}
	if err := json.Unmarshal(s.lines.Bytes(), message); err != nil {
		return fmt.Errorf("decode message: %w", err)
	}
	return nil
}

// transport returns the connection below TLS, if any. Closing it never blocks.
func transport(conn net.Conn) net.Conn {
	if secured, ok := conn.(interface{ NetConn() net.Conn }); ok {
		return secured.NetConn()
	}
	return conn
}

func (s *stream) close() { _ = transport(s.conn).Close() }
