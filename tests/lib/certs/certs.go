// Package certs creates certificate authorities and certificates for tests.
package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// validity is long enough that no certificate is reported as expiring.
const validity = 90 * 24 * time.Hour

// An Authority signs certificates. All files are below one directory.
type Authority struct {
	File string // its certificate, PEM

	t    testing.TB
	dir  string
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	n    int64
}

// New creates an authority and writes its certificate to dir.
func New(t testing.TB, dir, name string) *Authority {
	t.Helper()
	a := &Authority{t: t, dir: dir, n: 1, File: filepath.Join(dir, name+".pem")}
	a.key = a.newKey()
	now := time.Now()
	a.cert = &x509.Certificate{
		SerialNumber: big.NewInt(
			1,
		),
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             now.Add(-time.Hour),
		NotAfter:              now.Add(validity),
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	a.sign(a.File, a.cert, &a.key.PublicKey)
	return a
}

// Sign issues a certificate for the common name, valid for clients and for servers on localhost. It
// returns the paths of the certificate and its key.
func (a *Authority) Sign(commonName string) (cert, key string) {
	a.t.Helper()
	return a.SignUntil(commonName, time.Now().Add(validity))
}

// SignUntil is like Sign, with the given expiry.
func (a *Authority) SignUntil(commonName string, end time.Time) (cert, key string) {
	a.t.Helper()
	return a.issue(commonName, end, net.IPv4(127, 0, 0, 1))
}

// SignAddress is like Sign, for a server that has another IP address than 127.0.0.1.
func (a *Authority) SignAddress(address string) (cert, key string) {
	a.t.Helper()
	return a.issue(address, time.Now().Add(validity), net.ParseIP(address))
}

// Revoke writes a certificate revocation list with these certificates, and returns its path.
func (a *Authority) Revoke(certificates ...*x509.Certificate) string {
	a.t.Helper()
	a.n++
	now := time.Now()
	list := &x509.RevocationList{Number: big.NewInt(a.n), ThisUpdate: now, NextUpdate: now.Add(validity)}
	for _, c := range certificates {
		entry := x509.RevocationListEntry{SerialNumber: c.SerialNumber, RevocationTime: now}
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, entry)
	}
	issuer := *a.cert
	issuer.SubjectKeyId = []byte{1} // required, but not compared
	encoded, err := x509.CreateRevocationList(rand.Reader, list, &issuer, a.key)
	if err != nil {
		a.t.Fatal(err)
	}
	file := filepath.Join(a.dir, a.cert.Subject.CommonName+list.Number.String()+".crl")
	a.write(file, "X509 CRL", encoded)
	return file
}

func (a *Authority) issue(commonName string, end time.Time, address net.IP) (cert, key string) {
	a.t.Helper()
	a.n++
	k := a.newKey()
	c := &x509.Certificate{
		SerialNumber: big.NewInt(
			a.n,
		),
		Subject:     pkix.Name{CommonName: commonName},
		NotBefore:   end.Add(-validity - time.Hour),
		NotAfter:    end,
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
		DNSNames:    []string{"localhost"},
		IPAddresses: []net.IP{address},
	}
	cert, key = filepath.Join(a.dir, commonName+".crt"), filepath.Join(a.dir, commonName+".key")
	a.sign(cert, c, &k.PublicKey)
	b, err := x509.MarshalECPrivateKey(k)
	if err != nil {
		a.t.Fatal(err)
	}
	a.write(key, "EC PRIVATE KEY", b)
	return cert, key
}

func (a *Authority) newKey() *ecdsa.PrivateKey {
	a.t.Helper()
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}
	return k
}

func (a *Authority) sign(file string, c *x509.Certificate, key *ecdsa.PublicKey) {
	a.t.Helper()
	b, err := x509.CreateCertificate(rand.Reader, c, a.cert, key, a.key)
	if err != nil {
		a.t.Fatal(err)
	}
	a.write(file, "CERTIFICATE", b)
}

func (a *Authority) write(file, kind string, b []byte) {
	a.t.Helper()
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: b}), 0o600); err != nil {
		a.t.Fatal(err)
	}
}
