package postgresql

import "cmp"

// The supported authentication methods.
const (
	Trust       = "trust"
	MD5         = "md5"
	ScramSHA256 = "scram-sha-256"
	// Cert is a client certificate whose common name is the role's name.
	Cert = "cert"
)

// Login is how a keeper or its instance authenticates as one of stolon's roles.
type Login struct {
	User string
	// Method is the role's authentication method in pg_hba.conf. A client accepts no weaker one (conf.RequireAuth).
	Method string
	// Password is empty with Trust, and optional with Cert. PasswordFile is the file from which Password was read, or
	// "".
	Password, PasswordFile string
	// TLS secures the connections to other instances.
	TLS TLS
}

// LocalMethod returns the authentication method for connections through a socket, which have no certificate.
func (l Login) LocalMethod() string {
	switch {
	case l.Method != Cert:
		return l.Method
	case l.Password != "":
		return MD5 // which also accepts a password that is stored as SCRAM
	}
	return "peer"
}

// TLS is libpq's TLS settings for a connection to another instance.
type TLS struct {
	Mode      string // sslmode; "" is prefer
	RootCert  string // path of the CA certificates
	Cert, Key string // paths of the client's certificate and its key
}

// NoFile is a path that can't exist. It keeps libpq from reading a default file, such as ~/.pgpass.
const NoFile = "/dev/null/none"

// Settings returns the TLS keywords of a connection string.
//
// If TLS is optional, a handshake that fails is followed by a connection without TLS. Certificates then protect
// nothing, whereas an unrelated one in ~/.postgresql would silently turn the encryption off. So none is used.
func (t TLS) Settings() map[string]string {
	if !t.Required() {
		t.Cert, t.RootCert = NoFile, NoFile
	}
	return map[string]string{
		"sslcert":     t.Cert,
		"sslkey":      t.Key,
		"sslmode":     cmp.Or(t.Mode, "prefer"),
		"sslrootcert": t.RootCert,
	}
}

// Required reports whether connections without TLS are refused.
func (t TLS) Required() bool {
	return t.Mode == "require" || t.Mode == "verify-ca" || t.Mode == "verify-full"
}
