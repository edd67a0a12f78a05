package peer

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net"

	"stolon/internal/cluster"
)

// ErrWrongServer means that the server at a peer's address is not the expected keeper process.
var ErrWrongServer = errors.New("the server's certificate is not the one in the cluster data")

// ListenTLS returns a listener that secures the connections of l with a new key, and the fingerprint of
// its certificate. The key exists only in memory.
func ListenTLS(l net.Listener) (net.Listener, string, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, "", fmt.Errorf("generate key: %w", err)
	}
	template := &x509.Certificate{} // clients verify only the fingerprint
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		return nil, "", fmt.Errorf("create certificate: %w", err)
	}

	return tls.NewListener(l, &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: private}},
		SessionTicketsDisabled: true,
	}), fingerprint(certificate), nil
}

// DialTLS is the DialFunc for a listener of ListenTLS. It returns ErrWrongServer for any other TLS server.
func DialTLS(ctx context.Context, p cluster.Peer) (net.Conn, error) {
	dialer := tls.Dialer{Config: &tls.Config{
		MinVersion:         tls.VersionTLS13,
		InsecureSkipVerify: true, // the fingerprint replaces the chain of trust
		VerifyConnection: func(state tls.ConnectionState) error {
			if len(state.PeerCertificates) == 0 || fingerprint(state.PeerCertificates[0].Raw) != p.Fingerprint {
				return ErrWrongServer
			}
			return nil
		},
	}}
	return dialer.DialContext(ctx, "tcp", p.Address)
}

func fingerprint(certificate []byte) string {
	sum := sha256.Sum256(certificate)
	return hex.EncodeToString(sum[:])
}
