package datadir

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"testing"
)

func TestSelfSignedCertificateIsCreatedOnlyIfNoneIsNamedOrPresent(t *testing.T) {
	on := map[string]string{"ssl": "on"}
	for _, tt := range []struct {
		name       string
		parameters map[string]string
		existing   string
		want       bool
	}{
		{"TLS is on", on, "", true},
		{"TLS is not set", nil, "", false},
		{"TLS is off", map[string]string{"ssl": "off"}, "", false},
		{"a certificate is named", map[string]string{"ssl": "on", "SSL_CERT_FILE": "own.crt"}, "", false},
		{"a key is named", map[string]string{"ssl": "on", "ssl_key_file": "own.key"}, "", false},
		{"a certificate is present", on, "server.crt", false},
		{"a key of another format is present", on, "server.key", false},
	} {
		dir := t.TempDir()
		wantFiles := 0
		if tt.existing != "" {
			wantFiles = 1
			if err := os.WriteFile(filepath.Join(dir, tt.existing), []byte("own"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if tt.want {
			wantFiles = 2
		}

		if err := ConfigOf(dir).ensureCertificate(tt.parameters); err != nil {
			t.Fatalf("%s: %v", tt.name, err)
		}
		if files, err := os.ReadDir(dir); err != nil || len(files) != wantFiles {
			t.Errorf("%s: got the files %v (%v), want %d", tt.name, files, err, wantFiles)
		}
		if text, _ := os.ReadFile(filepath.Join(dir, tt.existing)); tt.existing != "" && string(text) != "own" {
			t.Errorf("%s: %s was replaced", tt.name, tt.existing)
		}
	}
}

func TestInterruptedCreationOfACertificateIsCompleted(t *testing.T) {
	dir := t.TempDir()
	cert, key := filepath.Join(dir, "server.crt"), filepath.Join(dir, "server.key")
	for range 2 {
		if err := ConfigOf(dir).ensureCertificate(map[string]string{"ssl": "on"}); err != nil {
			t.Fatal(err)
		}
		if _, err := tls.LoadX509KeyPair(cert, key); err != nil {
			t.Error(err)
		}
		if info, err := os.Stat(key); err != nil || info.Mode() != 0o600 {
			t.Errorf("the key: got %v (%v), want the mode 0600", info, err)
		}
		if err := os.Remove(cert); err != nil {
			t.Fatal(err)
		}
	}
}
