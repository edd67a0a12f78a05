package postgresql

import (
	"bytes"
	"context"
	"crypto/sha256"
	"database/sql"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"

	"stolon/internal/postgresql/wal"
)

// PeerState is the state of another instance of the cluster.
type PeerState struct {
	Primary bool // the other fields are unset then
	// Position and Recovering are as in a Sample.
	Position   wal.LSN
	Recovering bool
	// Upstream is the host and port from which it streams, as its primary_conninfo had them; "" if
	// it doesn't stream.
	Upstream string
}

// InspectPeer returns the state of another instance, to which it connects as a superuser. The error
// wraps syscall.ECONNREFUSED if nothing listens there.
func (i *Instance) InspectPeer(ctx context.Context, peer Source) (PeerState, error) {
	var state PeerState
	var host, port, received, replayed sql.NullString
	var awaitsWAL bool
	err := i.askPeer(ctx, peer, func(ctx context.Context, c *sql.Conn) error {
		// The order matters: a position is final if it is read after the receiver has ended.
		err := c.QueryRowContext(ctx, `
			select not pg_is_in_recovery(), max(sender_host), max(sender_port)::text
			from pg_stat_wal_receiver where status = 'streaming'`).Scan(&state.Primary, &host, &port)
		if err != nil {
			return err
		}
		return c.QueryRowContext(ctx, `
			select exists (select 1 from pg_stat_get_activity(null) where `+startupAwaitsWAL+`),
				pg_last_wal_receive_lsn()::text, pg_last_wal_replay_lsn()::text`).Scan(&awaitsWAL, &received, &replayed)
	})
	if err != nil {
		return PeerState{}, fmt.Errorf("inspect standby: %w", err)
	}
	if state.Primary {
		return state, nil
	}

	if host.Valid {
		state.Upstream = net.JoinHostPort(host.String, port.String)
	}
	state.Recovering = !received.Valid && !awaitsWAL
	if state.Position, err = wal.ParseLSN(replayed.String); err != nil {
		return PeerState{}, err
	}
	// If the replay waits, what was received beyond it is an incomplete record.
	if received.Valid && !awaitsWAL {
		end, err := wal.ParseLSN(received.String)
		if err != nil {
			return PeerState{}, err
		}
		state.Position = max(state.Position, end)
	}
	return state, nil
}

// maxCompared is how many bytes of WAL IsPrefixOf compares at most.
const maxCompared = 16 << 20

// IsPrefixOf reports whether the WAL of this standby, up to own.Position, is a prefix of the
// peer's, and the peer knows no later timeline. It connects as a superuser, and compares the
// content of the last segment, because two histories can have the same timeline number and
// positions (doc/protocol.md K7, K14). It reports false if the peer doesn't have that segment.
func (i *Instance) IsPrefixOf(ctx context.Context, peer Source, own Sample) (bool, error) {
	segment := wal.SegmentName(own.TimelineID, own.Position-1, own.SegmentSize)
	end := int64(uint64(own.Position-1)%own.SegmentSize) + 1
	length := min(end, maxCompared)
	ours, err := hashRange(filepath.Join(i.walDir(), segment), end-length, length)
	if err != nil {
		return false, fmt.Errorf("compare WAL: %w", err)
	}

	var theirs []byte
	var laterTimeline bool
	err = i.askPeer(ctx, peer, func(ctx context.Context, c *sql.Conn) error {
		return c.QueryRowContext(ctx, `
			select sha256(pg_read_binary_file($1, $2, $3, true)),
				exists (select 1 from pg_ls_dir('pg_wal') name where name like '%.history' and name collate "C" > $4)`,
			"pg_wal/"+segment, end-length, length, wal.HistoryFileName(own.TimelineID)).Scan(&theirs, &laterTimeline)
	})
	if err != nil {
		return false, fmt.Errorf("compare WAL: %w", err)
	}
	return bytes.Equal(ours, theirs) && !laterTimeline, nil
}

// hashRange returns the SHA-256 of a part of a file.
func hashRange(path string, offset, length int64) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	hash := sha256.New()
	if _, err := io.Copy(hash, io.NewSectionReader(file, offset, length)); err != nil {
		return nil, err
	}
	return hash.Sum(nil), nil
}

// askPeer runs f with a new connection to another instance.
func (i *Instance) askPeer(ctx context.Context, peer Source, f func(context.Context, *sql.Conn) error) error {
	server, err := i.sessionAt(peer)
	if err != nil {
		return err
	}
	defer server.disconnect()
	return i.ask(ctx, server, f)
}
