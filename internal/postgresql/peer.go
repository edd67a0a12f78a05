package postgresql

import (
	"context"
	"errors"

	"stolon/internal/postgresql/wal"
)

// ErrNotListening reports that a host has responded, but no PostgreSQL listens at the address.
var ErrNotListening = errors.New("no PostgreSQL listens at the address")

// ErrOtherServer reports that the server at an address doesn't hold the expected DB.
var ErrOtherServer = errors.New("another server has the address")

// A PeerSession is an idle session on another instance. It is not safe for concurrent use.
type PeerSession interface {
	// Ping returns the flush position of a primary, or 0 if the server has answered without one. After an error the
	// session can only be closed.
	Ping(ctx context.Context) (wal.LSN, error)
	// Close ends the session without waiting for the server.
	Close()
}
