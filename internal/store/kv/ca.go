package kv

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"sync"
)

// authorities are the CAs of the store's certificate. Their file is read for every connection, so that a change needs
// no restart. While it is being replaced it may be empty; then the last valid content is used.
type authorities struct {
	file string

	mu   sync.Mutex
	last *x509.CertPool
}

// newAuthorities reads the file, so that a mistake is reported when the process starts.
func newAuthorities(file string) (*authorities, error) {
	pool, err := readAuthorities(file)
	if err != nil {
		return nil, err
	}
	return &authorities{file: file, last: pool}, nil
}

func (a *authorities) get() *x509.CertPool {
	pool, err := readAuthorities(a.file)
	a.mu.Lock()
	defer a.mu.Unlock()
	if err == nil {
		a.last = pool
	}
	return a.last
}

// verifier returns a function for tls.Config.VerifyConnection. It replaces the verification by Config.RootCAs, which
// can't be changed. host is the dialled host: the connection state lacks it if it is an IP address.
func (a *authorities) verifier(host string) func(tls.ConnectionState) error {
	return func(state tls.ConnectionState) error {
		opts := x509.VerifyOptions{Roots: a.get(), DNSName: host, Intermediates: x509.NewCertPool()}
		for _, cert := range state.PeerCertificates[1:] {
			opts.Intermediates.AddCert(cert)
		}
		if _, err := state.PeerCertificates[0].Verify(opts); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: err}
		}
		return nil
	}
}

func readAuthorities(file string) (*x509.CertPool, error) {
	pem, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("--store-ca-file: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("--store-ca-file %s holds no PEM certificate", file)
	}
	return pool, nil
}
