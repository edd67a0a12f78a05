package client

import (
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/internal/testutil"
	"stolon/tests/lib/certs"
	"stolon/tests/lib/impostor"
)

func sourceAt(s *impostor.Server, method string) postgresql.Source {
	host, port, _ := net.SplitHostPort(s.Addr().String())
	return postgresql.Source{Host: host, Port: port,
		User: "u", Password: "s3cret", Method: method}
}

func TestLoginRejectsWeakerAuthMethod(t *testing.T) {
	pair, err := tls.LoadX509KeyPair(certs.New(t, t.TempDir(), "authority").Sign("server"))
	testutil.Must(t, err)
	withTLS := &tls.Config{Certificates: []tls.Certificate{pair}}
	for _, tt := range []struct {
		name       string
		attack     impostor.Attack
		acceptedBy []string
	}{
		{"cleartext", impostor.Cleartext(), nil},
		{"md5", impostor.MD5(), []string{"md5", "trust"}},
		{"no authentication", impostor.NoAuthentication(), []string{"cert", "trust"}},
		{"no AuthenticationOk", impostor.NoAuthenticationOk(), nil},
		{"unfinished SCRAM", impostor.UnfinishedSCRAM(), nil},
		{"cleartext after AuthenticationOk", impostor.CleartextAfterOk(), nil},
		{"cleartext after SCRAM", impostor.CleartextAfterSCRAM(), nil},
		{"truncated request", impostor.Truncated(), nil},
		{"truncated error", impostor.Attack{"E\x00\x00\x00\x09Mxxxx"}, nil},
	} {
		for _, method := range []string{"scram-sha-256", "md5", "cert", "trust"} {
			for _, sslmode := range []string{"disable", "allow", "prefer", "require"} {
				t.Run(tt.name+"/"+method+"/"+sslmode, func(t *testing.T) {
					server := impostor.Listen(t, "tcp", "127.0.0.1:0", tt.attack, withTLS)
					from := sourceAt(server, method)
					from.TLS = postgresql.TLS{Mode: sslmode}
					c := newClient(t, testutil.Options(t), 0)

					err := c.CheckPeerLogin(t.Context(), from)

					if len(server.Startups()) == 0 {
						t.Fatalf("the impostor was not reached: %v", err)
					}
					want := slices.Contains(tt.acceptedBy, method)
					if accepted := err == nil; accepted != want {
						t.Errorf("got error %v, want accepted: %t", err, want)
					}
					for _, body := range server.Received() {
						if strings.Contains(body, from.Password) || (!want && strings.HasPrefix(body, "md5")) {
							t.Errorf("the impostor received %q", body)
						}
					}
				})
			}
		}
	}
}

// An operator whose keepers disagree on the method finds the reason in the status.
func TestWeakerAuthMethodIsARejectedLogin(t *testing.T) {
	server := impostor.Listen(t, "tcp", "127.0.0.1:0", impostor.NoAuthentication(), nil)
	c := newClient(t, testutil.Options(t), 0)
	if err := c.CheckReplicationLogin(t.Context(), sourceAt(server, "md5")); !errors.Is(err, postgresql.ErrLoginRejected) {
		t.Errorf("got %v, want %v", err, postgresql.ErrLoginRejected)
	}
}

func TestSessionsIgnoreTheEnvironment(t *testing.T) {
	for name := range strings.FieldsSeq(`PGHOST PGPORT PGDATABASE PGUSER PGPASSWORD PGPASSFILE PGAPPNAME PGTZ PGOPTIONS
		PGCONNECT_TIMEOUT PGSSLMODE PGSSLKEY PGSSLCERT PGSSLCERTMODE PGSSLROOTCERT PGSSLNEGOTIATION PGSERVICE
		PGSERVICEFILE PGTARGETSESSIONATTRS PGMINPROTOCOLVERSION PGMAXPROTOCOLVERSION PGCHANNELBINDING PGREQUIREAUTH`) {
		t.Setenv(name, "bogus")
	}
	server := impostor.Listen(t, "tcp", "127.0.0.1:0", impostor.NoAuthentication(), nil)
	c := newClient(t, testutil.Options(t), 0)
	testutil.Must(t, c.CheckPeerLogin(t.Context(), sourceAt(server, "trust")))
	if got := server.Startups(); len(got) != 1 || strings.Contains(got[0], "bogus") {
		t.Errorf("start-up packets: %q", got)
	}
}
