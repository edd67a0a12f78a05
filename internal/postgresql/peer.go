package postgresql

import (
	"context"
	"errors"
)

// ErrNotListening reports that a host has responded, but no PostgreSQL listens at the address.
var ErrNotListening = errors.New("no PostgreSQL listens at the address")

// A PeerSession is an idle session on another instance. It is not safe for concurrent use.
type PeerSession interface {
	// Identity returns what the server said of itself at the login.
	Identity() PeerIdentity
	// Ping sends an empty query. After an error the session can only be closed.
	Ping(ctx context.Context) error
	// Close ends the session without waiting for the server.
	Close()
}

// PeerIdentity distinguishes an instance from others that may take its address.
type PeerIdentity struct {
	SystemID string
	// Slot is a standby's primary_slot_name; "" on a primary.
	Slot string
}
