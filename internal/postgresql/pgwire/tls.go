package pgwire

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"

	"github.com/lib/pq"

	"stolon/internal/postgresql"
)

// dialTLS connects, and negotiates TLS as the sslmode of c.Config demands.
func (c Connector) dialTLS(ctx context.Context, network, address string) (net.Conn, error) {
	mode := cmp.Or(c.Config.SSLMode, pq.SSLModePrefer)
	raw, err := c.Dial(ctx, network, address)
	if err != nil || network == "unix" || mode == pq.SSLModeDisable {
		return raw, err
	}

	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	conn, err := c.startTLS(raw, address)
	if !stop() {
		return nil, ctx.Err()
	}
	switch {
	case err == nil:
		return conn, nil
	case mode == pq.SSLModePrefer && errors.Is(err, pq.ErrSSLNotSupported):
		return raw, nil
	}
	_ = raw.Close()
	if mode == pq.SSLModePrefer {
		return c.Dial(ctx, network, address)
	}
	return nil, err
}

// startTLS upgrades a new connection. After pq.ErrSSLNotSupported it can be used without TLS.
func (c Connector) startTLS(raw net.Conn, address string) (net.Conn, error) {
	if _, err := io.WriteString(raw, SSLRequest); err != nil {
		return nil, err
	}
	var answer [1]byte
	if _, err := io.ReadFull(raw, answer[:]); err != nil {
		return nil, err
	}
	if answer[0] == 'N' {
		return nil, pq.ErrSSLNotSupported
	}
	if answer[0] != 'S' {
		return nil, fmt.Errorf("unexpected response %q to the request for TLS", answer[0])
	}

	config, err := tlsConfig(c.Config, c.RevocationFile, serverName(c.Config, address))
	if err != nil {
		return nil, err
	}
	conn := tls.Client(raw, config)
	return conn, conn.Handshake()
}

// serverName returns the host that lib/pq dials at address, which is its hostaddr if it has one.
func serverName(c pq.Config, address string) string {
	dialed, _, _ := net.SplitHostPort(address) // lib/pq has joined them
	for _, h := range append([]pq.ConfigMultihost{{Host: c.Host, Hostaddr: c.Hostaddr}}, c.Multi...) {
		if h.Host != "" && h.Hostaddr.IsValid() && h.Hostaddr.String() == dialed {
			return h.Host
		}
	}
	return dialed
}

// tlsConfig reads the certificates, and verifies the server as libpq does: the chain is verified with verify-ca and
// verify-full, and whenever there is a root certificate; the host name is verified with verify-full. Unlike libpq
// (initialize_SSL in fe-secure-openssl.c), it has no default for revocationFile.
func tlsConfig(c pq.Config, revocationFile, host string) (*tls.Config, error) {
	config := &tls.Config{ServerName: host, InsecureSkipVerify: true} // see VerifyConnection below
	if c.SSLMinProtocolVersion == pq.SSLProtocolVersionTLS13 {
		config.MinVersion = tls.VersionTLS13
	}

	if certFile := orDefault(c.SSLCert, "postgresql.crt"); certFile != "" {
		cert, err := tls.LoadX509KeyPair(certFile, orDefault(c.SSLKey, "postgresql.key"))
		if err != nil {
			return nil, fmt.Errorf("read the client certificate: %w", err)
		}
		// Unlike the field Certificates, this callback sends the certificate regardless of the issuers that the server
		// names.
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }
	}

	rootFile := orDefault(c.SSLRootCert, "root.crt")
	mustVerify := c.SSLMode == pq.SSLModeVerifyCA || c.SSLMode == pq.SSLModeVerifyFull
	if rootFile == "" && !mustVerify {
		return config, nil
	}
	var options x509.VerifyOptions // without Roots, the system's
	if rootFile != "" && rootFile != "system" {
		roots, err := os.ReadFile(rootFile)
		if err != nil {
			return nil, fmt.Errorf("read the root certificates: %w", err)
		}
		options.Roots = x509.NewCertPool()
		if !options.Roots.AppendCertsFromPEM(roots) {
			return nil, fmt.Errorf("%s has no certificate in PEM format", rootFile)
		}
	}
	config.VerifyConnection = func(s tls.ConnectionState) error {
		options.Intermediates = x509.NewCertPool()
		for _, cert := range s.PeerCertificates[1:] {
			options.Intermediates.AddCert(cert)
		}
		chains, err := s.PeerCertificates[0].Verify(options)
		if err == nil && revocationFile != "" {
			err = checkRevocation(chains[0], revocationFile)
		}
		if err != nil || c.SSLMode != pq.SSLModeVerifyFull {
			return err
		}
		return verifyName(chains[0], host)
	}
	return config, nil
}

// verifyName checks that a verified chain is for host. Like libpq, and unlike crypto/x509, it uses the common name if
// the certificate has no alternative name of the host's type ("Client Verification of Server Certificates" in
// PostgreSQL's manual). The common name is not used if the chain has name constraints, because crypto/x509 has checked
// those only against the alternative names.
func verifyName(chain []*x509.Certificate, host string) error {
	leaf := *chain[0]
	if slices.ContainsFunc(chain, hasNameConstraints) {
		return leaf.VerifyHostname(host)
	}

	isAddress := net.ParseIP(host) != nil
	switch {
	case !isAddress && len(leaf.DNSNames) == 0:
		leaf.DNSNames = []string{leaf.Subject.CommonName}
	case isAddress && slices.Contains(leaf.DNSNames, host): // the only form that libpq before 15 reads
		return nil
	case isAddress && len(leaf.IPAddresses) == 0 && leaf.Subject.CommonName == host:
		return nil
	}
	return leaf.VerifyHostname(host)
}

func hasNameConstraints(c *x509.Certificate) bool {
	return len(c.PermittedDNSDomains)+len(c.ExcludedDNSDomains)+len(c.PermittedIPRanges)+len(c.ExcludedIPRanges) > 0
}

// orDefault returns path if it is set, else libpq's default file of that name if it exists, else "". For
// postgresql.NoFile it returns "".
func orDefault(path, name string) string {
	if path == postgresql.NoFile {
		return ""
	}
	home, err := os.UserHomeDir()
	if path != "" || err != nil {
		return path
	}
	path = filepath.Join(home, ".postgresql", name)
	if _, err := os.Stat(path); err != nil {
		return ""
	}
	return path
}
