package postmaster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"stolon/internal/postgresql/internal/testutil"
	"stolon/internal/postgresql/tlsfile"
	"stolon/tests/lib/certs"
)

func TestUnusableCertificateIsReported(t *testing.T) {
	o := testutil.Options(t)
	testutil.Must(t, os.MkdirAll(o.DataDir, 0o700))
	ca := certs.New(t, o.DataDir, "authority")
	ca.Sign("server") // at the default paths
	other, _ := ca.Sign("other")
	brainpool := filepath.Join(o.DataDir, "brainpool.crt")
	testutil.Must(t, os.WriteFile(brainpool, []byte(brainpoolCertificate), 0o600))
	key := filepath.Join(o.DataDir, "server.key")
	for _, tt := range []struct {
		name       string
		parameters map[string]string
		mode       os.FileMode
		want       string // "" is usable
	}{
		{"a pair", nil, 0o600, ""},
		{"others may read the key", nil, 0o644, "others may read it"},
		{"no pair", map[string]string{"ssl_cert_file": other}, 0o600, "does not match"},
		{"a curve that only OpenSSL knows", map[string]string{"ssl_cert_file": brainpool}, 0o600, ""},
		{"missing", map[string]string{"ssl_key_file": "none"}, 0o600, "no such file"},
		{"a key that only PostgreSQL can read", map[string]string{"ssl_key_file": "none", "ssl_passphrase_command": "x"},
			0o600, ""},
	} {
		testutil.Must(t, os.Chmod(key, tt.mode))
		err := checkKeyPair(tlsfile.Server{DataDir: o.DataDir, Parameters: tt.parameters})
		if (err == nil) != (tt.want == "") || (err != nil && !strings.Contains(err.Error(), tt.want)) {
			t.Errorf("%s: check = %v, want %q", tt.name, err, tt.want)
		}
	}
}

// brainpoolCertificate is on curve brainpoolP256r1.
const brainpoolCertificate = `-----BEGIN CERTIFICATE-----
MIIBcDCCARagAwIBAgIUdiDsuiejLQGTizSeomL3EMqsrukwCgYIKoZIzj0EAwIw
DDEKMAgGA1UEAwwBeDAgFw0yNjEyMTgwNTQ2MjBaGA8yMTI2MTEyNDA1NDYyMFow
DDEKMAgGA1UEAwwBeDBaMBQGByqGSM49AgEGCSskAwMCCAEBBwNCAAR4RR9zEORG
QIfGNyfZyY1ed8aTD0DrxUds1rqYOudCEkATw6g+9FZnPRo32z7BJ5AIbOTHeDUB
MtfQB4jP4tJbo1MwUTAdBgNVHQ4EFgQUqV/xxJ5MuKdCTBLegDpNWT/A0sYwHwYD
VR0jBBgwFoAUqV/xxJ5MuKdCTBLegDpNWT/A0sYwDwYDVR0TAQH/BAUwAwEB/zAK
BggqhkjOPQQDAgNIADBFAiEAl/1ir+2cnmdo+yT4zBz2tmkIgNKv9lw7Pdb0doSH
eHACIDUzl4pHEsmSLdxF6tGnch5Q+ulWJ419Al5k7L4F/qdb
-----END CERTIFICATE-----
`
