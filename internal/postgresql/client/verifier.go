package client

import (
	"crypto/hmac"
	"crypto/md5"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"

	"github.com/xdg-go/stringprep"
)

const (
	scramIterations = 4096 // PostgreSQL's default
	scramSaltLength = 16
)

// md5Verifier returns what PostgreSQL stores for the role's password with
// password_encryption = md5 (pg_md5_encrypt in md5_common.c).
func md5Verifier(role, password string) string {
	sum := md5.Sum([]byte(password + role))
	return "md5" + hex.EncodeToString(sum[:])
}

// newScramVerifier returns what PostgreSQL stores for a password with
// password_encryption = scram-sha-256, with a new salt each time.
func newScramVerifier(password string) (string, error) {
	salt := make([]byte, scramSaltLength)
	_, _ = rand.Read(salt) // never fails
	return scramVerifier(password, salt)
}

// scramVerifier computes SCRAM-SHA-256$<iterations>:<salt>$<StoredKey>:<ServerKey>
// as specified in RFC 5803.
func scramVerifier(password string, salt []byte) (string, error) {
	salted, err := pbkdf2.Key(sha256.New, saslPrep(password), salt, scramIterations, sha256.Size)
	if err != nil {
		return "", fmt.Errorf("derive a key from the password: %w", err)
	}
	key := func(name string) []byte {
		mac := hmac.New(sha256.New, salted)
		mac.Write([]byte(name))
		return mac.Sum(nil)
	}
	stored := sha256.Sum256(key("Client Key"))
	encode := base64.StdEncoding.EncodeToString
	return fmt.Sprintf("SCRAM-SHA-256$%d:%s$%s:%s",
		scramIterations, encode(salt), encode(stored[:]), encode(key("Server Key"))), nil
}

// saslPrep normalizes a password for SCRAM. Like PostgreSQL, it returns the password unchanged if
// SASLprep rejects it, for example because it is not UTF-8 (pg_be_scram_build_secret in auth-scram.c).
func saslPrep(password string) string {
	if prepared, err := stringprep.SASLprep.Prepare(password); err == nil && prepared != "" {
		return prepared
	}
	return password
}
