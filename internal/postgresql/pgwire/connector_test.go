package pgwire

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"testing"

	"stolon/tests/lib/certs"
	"stolon/tests/lib/impostor"
)

func TestServerCertificateIsVerifiedAsSSLModeDemands(t *testing.T) {
	ca := certs.New(t, t.TempDir(), "authority")
	other := certs.New(t, t.TempDir(), "other")
	pair, err := tls.LoadX509KeyPair(ca.Sign("server"))
	if err != nil {
		t.Fatal(err)
	}
	revoking := "sslmode=verify-ca sslrootcert=" + ca.File + " sslcrl="
	withTLS := &tls.Config{Certificates: []tls.Certificate{pair}}
	for _, tt := range []struct {
		options  string
		server   *tls.Config
		connects bool
	}{
		{"sslmode=prefer", nil, true},
		{"sslmode=prefer sslrootcert=" + other.File, withTLS, true},
		{"sslmode=require", nil, false},
		{"sslmode=require", withTLS, true},
		{"sslmode=require sslrootcert=" + other.File, withTLS, false},
		{"sslmode=verify-ca", withTLS, false},
		{"sslmode=verify-ca sslrootcert=" + other.File, withTLS, false},
		{"sslmode=verify-ca host=wrong sslrootcert=" + ca.File, withTLS, true},
		{"sslmode=verify-full host=wrong sslrootcert=" + ca.File, withTLS, false},
		{"sslmode=verify-full sslrootcert=" + other.File, withTLS, false},
		{"sslmode=verify-full sslrootcert=" + ca.File, withTLS, true},
		{revoking + ca.Revoke(), withTLS, true},
		{revoking + ca.Revoke(pair.Leaf), withTLS, false},
		{revoking + other.Revoke(), withTLS, false},
		{revoking + "/dev/null/none", withTLS, false},
	} {
		server := impostor.Listen(t, "tcp", "127.0.0.1:0", impostor.NoAuthentication(), tt.server)
		_, port, _ := net.SplitHostPort(server.Addr().String())
		c, err := connectorFor("host=localhost hostaddr=127.0.0.1 user=u port=" + port + " " + tt.options)
		if err != nil {
			t.Fatal(err)
		}

		conn, err := c.Connect(t.Context())

		if (err == nil) != tt.connects {
			t.Errorf("%s: got error %v, want a connection: %t", tt.options, err, tt.connects)
		}
		if err == nil {
			_ = conn.Close()
		}
	}
}

func TestHostNameIsMatchedAsInLibpq(t *testing.T) {
	leaf := func(commonName string, alternatives ...string) *x509.Certificate {
		return &x509.Certificate{Subject: pkix.Name{CommonName: commonName}, DNSNames: alternatives}
	}
	constrained := &x509.Certificate{PermittedDNSDomains: []string{"example.org"}}
	for _, tt := range []struct {
		name, host string
		chain      []*x509.Certificate
		matches    bool
	}{
		{"common name", "db1", []*x509.Certificate{leaf("db1")}, true},
		{"other common name", "db2", []*x509.Certificate{leaf("db1")}, false},
		{"no name", "db1", []*x509.Certificate{leaf("")}, false},
		{"wildcard", "db1.example.com", []*x509.Certificate{leaf("*.example.com")}, true},
		{"alternative name", "db2", []*x509.Certificate{leaf("db1", "db2")}, true},
		{"common name beside an alternative name", "db1", []*x509.Certificate{leaf("db1", "db2")}, false},
		{"address as common name", "10.0.0.1", []*x509.Certificate{leaf("10.0.0.1")}, true},
		{"address as DNS name", "10.0.0.1", []*x509.Certificate{leaf("db1", "10.0.0.1")}, true},
		{"other address", "10.0.0.2", []*x509.Certificate{leaf("10.0.0.1")}, false},
		{"name constraints", "db1", []*x509.Certificate{leaf("db1"), constrained}, false},
	} {
		if err := verifyName(tt.chain, tt.host); (err == nil) != tt.matches {
			t.Errorf("%s: got error %v, want a match: %t", tt.name, err, tt.matches)
		}
	}
}

func TestParsePolicyRejectsInvalidLists(t *testing.T) {
	for _, text := range []string{"", "scram", "md5,", "md5,!password", "!md5,password"} {
		if _, err := ParseAuthPolicy(text); err == nil {
			t.Errorf("%q: got no error", text)
		}
	}
}

func TestSCRAMIterationCountIsBounded(t *testing.T) {
	for count, want := range map[string]bool{"4096": true, "0001": false, "2000000000": false, "": false} {
		if err := checkIterations([]byte("r=a,s=b,i=" + count)); (err == nil) != want {
			t.Errorf("i=%s: got error %v, want accepted: %t", count, err, want)
		}
	}
}
