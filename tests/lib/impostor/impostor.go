// Package impostor is a server that poses as PostgreSQL to obtain a client's password.
package impostor

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
)

// An Attack lists the protocol messages that answer the start-up packet and each message after it.
type Attack []string

const (
	ok    = "R\x00\x00\x00\x08\x00\x00\x00\x00"
	ready = "Z\x00\x00\x00\x05I"
	sasl  = "R\x00\x00\x00\x17\x00\x00\x00\x0aSCRAM-SHA-256\x00\x00"
	plain = "R\x00\x00\x00\x08\x00\x00\x00\x03"
)

// Cleartext asks for the password itself.
func Cleartext() Attack { return Attack{plain, ok + ready} }

// MD5 asks for a hash of the password.
func MD5() Attack { return Attack{"R\x00\x00\x00\x0c\x00\x00\x00\x05salt", ok + ready} }

// NoAuthentication accepts the client at once.
func NoAuthentication() Attack { return Attack{ok + ready} }

// NoAuthenticationOk omits even the message that accepts the client.
func NoAuthenticationOk() Attack { return Attack{ready} }

// UnfinishedSCRAM begins SCRAM, and accepts the client without proving that it knows the password.
func UnfinishedSCRAM() Attack { return Attack{sasl, ok + ready} }

// CleartextAfterSCRAM begins SCRAM, and then asks for the password itself.
func CleartextAfterSCRAM() Attack { return Attack{sasl, plain, ok + ready} }

// CleartextAfterOk accepts the client, and then asks for the password.
func CleartextAfterOk() Attack { return Attack{ok + plain, ok + ready} }

// Truncated sends an authentication request without a body.
func Truncated() Attack { return Attack{"R\x00\x00\x00\x04"} }

// Server records what its clients send.
type Server struct {
	net.Listener
	attack Attack
	tls    *tls.Config

	mu       sync.Mutex
	startups []string
	received []string
}

// Listen serves the attack until Close is called or the test ends. With a nil config it refuses TLS.
func Listen(t testing.TB, network, address string, attack Attack, config *tls.Config) *Server {
	t.Helper()
	l, err := net.Listen(network, address)
	if err != nil {
		t.Fatal(err)
	}
	s := &Server{Listener: l, attack: attack, tls: config}

	var handlers sync.WaitGroup
	handlers.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			handlers.Go(func() { s.serve(t, conn) })
		}
	})
	t.Cleanup(func() {
		l.Close()
		handlers.Wait()
	})
	return s
}

// Startups returns the start-up packets received so far.
func (s *Server) Startups() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.startups)
}

// Received returns the bodies of the messages after them: passwords, hashes and queries. Each is
// recorded before it is answered.
func (s *Server) Received() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.received)
}

func (s *Server) record(list *[]string, body string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	*list = append(*list, body)
}

func (s *Server) serve(t testing.TB, raw net.Conn) {
	defer raw.Close()
	defer context.AfterFunc(t.Context(), func() { raw.Close() })()

	const sslRequest, gssRequest = "\x04\xd2\x16\x2f", "\x04\xd2\x16\x30"
	conn := raw
	body, err := readBody(conn)
	for ; err == nil && (body == sslRequest || body == gssRequest); body, err = readBody(conn) {
		if body == gssRequest || s.tls == nil {
			_, _ = io.WriteString(conn, "N") // the next read fails too
			continue
		}
		_, _ = io.WriteString(conn, "S")
		conn = tls.Server(conn, s.tls)
	}
	if err != nil {
		return
	}
	s.record(&s.startups, body)

	for _, answer := range s.attack {
		_, _ = io.WriteString(conn, answer)
		var kind [1]byte
		if _, err := io.ReadFull(conn, kind[:]); err != nil || kind[0] == 'X' {
			return
		}
		if body, err = readBody(conn); err != nil {
			return
		}
		s.record(&s.received, body)
	}
}

// readBody reads a length, which includes itself, and the bytes that follow.
func readBody(r io.Reader) (string, error) {
	var length uint32
	if err := binary.Read(r, binary.BigEndian, &length); err != nil {
		return "", err
	}
	body, err := io.ReadAll(io.LimitReader(r, int64(length)-4))
	return string(body), err
}
