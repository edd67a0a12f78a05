// Package credentials holds the logins with which a keeper connects to its own instance and to others:
// the superuser's and the replication role's. It picks up changed passwords without a restart.
//
// Start with Manager.
package credentials

// AuthMethod is a PostgreSQL authentication method.
type AuthMethod string

// The supported authentication methods.
const (
	Trust       AuthMethod = "trust"
	MD5         AuthMethod = "md5"
	ScramSHA256 AuthMethod = "scram-sha-256"
	// Cert is a client certificate whose common name is the role's name. Through a socket, the role
	// uses its password, or peer authentication if it has none.
	Cert AuthMethod = "cert"
)

// Login is one of stolon's roles.
type Login struct {
	User      string
	Password  string // empty with Trust, and optional with Cert
	Method    AuthMethod
	Cert, Key string // paths of the client certificate and key for other instances
}

// Local returns the authentication method for connections through a socket.
func (l Login) Local() string {
	switch {
	case l.Method != Cert:
		return string(l.Method)
	case l.Password != "":
		return string(MD5) // which also accepts a password that is stored as SCRAM
	}
	return "peer"
}
