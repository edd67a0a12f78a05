package kv

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"os"
	"sync/atomic"
)

// TLS has the TLS flags.
type TLS struct {
	CertFile   string // --store-cert-file; requires KeyFile
	KeyFile    string // --store-key
	CAFile     string // --store-ca-file; "" selects the system's CAs
	SkipVerify bool   // --store-skip-tls-verify
}

// Config returns the configuration for connections to an endpoint. It reads the files even for an http endpoint, so
// that a wrong flag is always reported.
func (c TLS) Config(endpoint string) (*tls.Config, error) {
	u, err := url.Parse(endpoint)
	if err != nil {
		return nil, fmt.Errorf("--store-endpoints: %w", err)
	}
	conf := &tls.Config{InsecureSkipVerify: c.SkipVerify}
	switch {
	case c.CertFile != "" && c.KeyFile == "":
		return nil, errors.New("--store-cert-file is given without --store-key; a client certificate needs both")
	case c.CertFile == "" && c.KeyFile != "":
		return nil, errors.New("--store-key is given without --store-cert-file; a client certificate needs both")
	case c.CertFile != "":
		cert, err := reloading(c.readClientCert)
		if err != nil {
			return nil, err
		}
		conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return cert(), nil }
	}
	if c.CAFile != "" {
		if _, err := c.readAuthorities(); err != nil {
			return nil, err
		}
		if !c.SkipVerify {
			conf.InsecureSkipVerify, conf.VerifyConnection = true, verifier(c.readAuthorities, u.Hostname())
		}
	}
	return conf, nil
}

// reloading returns a function that calls read each time, so that renewed files need no restart. While the files are
// being replaced they may be empty or not match, and the function then returns the last valid result. reloading itself
// reads the files once, so that a mistake is reported when the process starts.
func reloading[T any](read func() (*T, error)) (func() *T, error) {
	first, err := read()
	if err != nil {
		return nil, err
	}

	var last atomic.Pointer[T]
	last.Store(first)
	return func() *T {
		if current, err := read(); err == nil {
			last.Store(current)
		}
		return last.Load()
	}, nil
}

// verifier returns a function for tls.Config.VerifyConnection. It replaces the verification by Config.RootCAs, which
// can't be changed. host is the dialled host: the connection state lacks it if it is an IP address.
//
// The authorities are read for each handshake, which fails if they can't be. Earlier ones may have been revoked.
func verifier(readRoots func() (*x509.CertPool, error), host string) func(tls.ConnectionState) error {
	return func(state tls.ConnectionState) error {
		roots, err := readRoots()
		if err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: err}
		}
		opts := x509.VerifyOptions{Roots: roots, DNSName: host, Intermediates: x509.NewCertPool()}
		for _, cert := range state.PeerCertificates[1:] {
			opts.Intermediates.AddCert(cert)
		}
		if _, err := state.PeerCertificates[0].Verify(opts); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: err}
		}
		return nil
	}
}

func (c TLS) readAuthorities() (*x509.CertPool, error) {
	pem, err := os.ReadFile(c.CAFile)
	if err != nil {
		return nil, fmt.Errorf("--store-ca-file: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("--store-ca-file %s holds no PEM certificate; name a file with the store's CA", c.CAFile)
	}
	return pool, nil
}

func (c TLS) readClientCert() (*tls.Certificate, error) {
	certPEM, err := os.ReadFile(c.CertFile)
	if err != nil {
		return nil, fmt.Errorf("--store-cert-file: %w", err)
	}
	keyPEM, err := os.ReadFile(c.KeyFile)
	if err != nil {
		return nil, fmt.Errorf("--store-key: %w", err)
	}
	cert, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		return nil, fmt.Errorf("--store-cert-file %s with --store-key %s: %w; name a certificate and its key, in PEM",
			c.CertFile, c.KeyFile, err)
	}
	return &cert, nil
}
