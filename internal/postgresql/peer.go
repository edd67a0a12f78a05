package postgresql

import (
	"context"
	"errors"
)

// ErrNotListening reports that a host has responded, but no PostgreSQL listens at the address.
var ErrNotListening = errors.New("no PostgreSQL listens at the address")

// ErrOtherServer reports that the server at an address doesn't hold the expected DB.
var ErrOtherServer = errors.New("another server has the address")

// A PeerSession is an idle session on another instance. It is not safe for concurrent use.
type PeerSession interface {
	// Ping sends an empty query. After an error the session can only be closed.
	Ping(ctx context.Context) error
	// Close ends the session without waiting for the server.
	Close()
}
