// Package roles has the two PostgreSQL roles of stolon's, by which keepers log in to their own
// and to other instances: the superuser and the one for replication.
package credentials

// AuthMethod is how PostgreSQL authenticates a role of ours.
type AuthMethod string

const (
	Trust       AuthMethod = "trust"
	MD5         AuthMethod = "md5"
	ScramSHA256 AuthMethod = "scram-sha-256"
	// Cert is a client certificate whose common name is the role's. By the
	// socket the role has its password, or without one is the user that runs
	// the keeper.
	Cert AuthMethod = "cert"
)

// Login is a role of ours. Password is "" with Trust, and may be with Cert.
type Login struct {
	User      string
	Password  string
	Method    AuthMethod
	Cert, Key string // paths of the certificate and key for other instances
}

// Local returns the authentication method for connections by the socket.
func (l Login) Local() string {
	switch {
	case l.Method != Cert:
		return string(l.Method)
	case l.Password != "":
		return string(MD5) // which takes what is stored as SCRAM too
	}
	return "peer"
}
