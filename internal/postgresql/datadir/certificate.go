package datadir

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/tlsfile"
)

// certificateYears is how long a self-signed certificate is valid. It proves no identity, so a renewal gains nothing.
const certificateYears = 100

// ensureCertificate creates a self-signed certificate in PostgreSQL's default place if the parameters turn TLS on,
// and no certificate is named or present. It replaces no file. The certificate is written last, so a key without one
// may be from an interrupted call, and is used.
func (f Config) ensureCertificate(parameters map[string]string) error {
	server := tlsfile.Server{DataDir: f.layout.DataDir, Parameters: parameters}
	if !server.Enabled() || conf.NamesCertificate(parameters) {
		return nil
	}
	path := server.Path("ssl_cert_file")
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return nil // PostgreSQL reports a file that it can't use
	}

	keyPath := server.Path("ssl_key_file")
	if _, err := os.Lstat(keyPath); errors.Is(err, fs.ErrNotExist) {
		if err := createKey(keyPath); err != nil {
			return fmt.Errorf("create the key of a self-signed certificate: %w", err)
		}
	}
	key := readKey(keyPath)
	if key == nil {
		return nil // the key is an operator's, and PostgreSQL reports that its certificate is missing
	}

	now := time.Now()
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: "stolon self-signed"},
		NotBefore: now.AddDate(0, 0, -1), // the clocks of other machines may be behind
		NotAfter:  now.AddDate(certificateYears, 0, 0),
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return fmt.Errorf("create a self-signed certificate: %w", err)
	}
	return writePEM(path, "CERTIFICATE", certificate)
}

// createKey uses ECDSA, because the channel binding of SCRAM doesn't work with Ed25519, and RSA would delay a start.
func createKey(path string) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	encoded, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	return writePEM(path, "PRIVATE KEY", encoded)
}

// readKey returns nil unless the file has a key in the format of createKey.
func readKey(path string) crypto.Signer {
	text, _ := os.ReadFile(path) // after an error there is no block
	block, _ := pem.Decode(text)
	if block == nil {
		return nil
	}
	key, _ := x509.ParsePKCS8PrivateKey(block.Bytes) // after an error the key is nil
	signer, _ := key.(crypto.Signer)
	return signer
}

func writePEM(path, kind string, content []byte) error {
	return fileutil.WriteDurably(path, string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: content})))
}
