package client

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/pgwal"
	"stolon/internal/postgresql/wal"
)

// queryPeer runs f on a new connection to another instance.
func (c *Client) queryPeer(ctx context.Context, peer postgresql.Source, f queryFunc) error {
	e, err := c.peerEndpoint(peer)
	if err != nil {
		return err
	}
	return e.once(ctx, f)
}

// CheckPeerLogin returns nil if another instance accepts an ordinary connection of the source's
// user, with the configured authentication method.
func (c *Client) CheckPeerLogin(ctx context.Context, peer postgresql.Source) error {
	return c.queryPeer(ctx, peer, noQuery)
}

// CheckReplicationLogin is like CheckPeerLogin for a replication connection, which standbys and
// base backups use.
func (c *Client) CheckReplicationLogin(ctx context.Context, peer postgresql.Source) error {
	e, err := c.peerEndpoint(peer)
	if err != nil {
		return err
	}
	e.config.Runtime = map[string]string{"replication": "true"}
	return e.once(ctx, execute("IDENTIFY_SYSTEM"))
}

// IdentifySystem returns where the flushed WAL of another instance ends now. It needs only the replication role.
func (c *Client) IdentifySystem(ctx context.Context, peer postgresql.Source) (id postgresql.Identity, err error) {
	e, err := c.peerEndpoint(peer)
	if err != nil {
		return id, err
	}
	e.config.Runtime = map[string]string{"replication": "true"}
	err = e.once(ctx, func(ctx context.Context, conn *sql.Conn) (err error) {
		id, err = identifySystem(ctx, conn)
		return err
	})
	return id, err
}

// identifySystem needs a replication connection.
func identifySystem(ctx context.Context, conn *sql.Conn) (id postgresql.Identity, err error) {
	var position nullLSN
	err = conn.QueryRowContext(ctx, "IDENTIFY_SYSTEM").Scan(&id.SystemID, &id.Timeline, &position, new(sql.NullString))
	id.Position = position.lsn
	return id, err
}

// CheckpointPeer runs CHECKPOINT on another instance and waits for it, without a timeout.
func (c *Client) CheckpointPeer(ctx context.Context, peer postgresql.Source) error {
	e, err := c.peerEndpoint(peer)
	if err != nil {
		return err
	}
	if err := checkpoint(ctx, e, false); err != nil {
		return fmt.Errorf("checkpoint on %s:%s: %w", peer.Host, peer.Port, err)
	}
	return nil
}

// PeerTablespaces returns the locations of another instance's tablespaces outside of its data directory.
//
// It reads the links, as a base backup does. The catalog lacks a tablespace while the commit of CREATE TABLESPACE waits
// for a standby, which may need that base backup first.
func (c *Client) PeerTablespaces(ctx context.Context, peer postgresql.Source) (locations []string, err error) {
	const query = `select pg_tablespace_location(link::oid) from pg_ls_dir('pg_tblspc') as link
		where link ~ '^[0-9]+$' order by link::oid`
	err = c.queryPeer(ctx, peer, selectColumn(&locations, query))
	return slices.DeleteFunc(locations, func(location string) bool { return !filepath.IsAbs(location) }), err
}

// PeerSizes returns the bytes in another instance's tablespaces by their locations, with "" for its data directory.
func (c *Client) PeerSizes(ctx context.Context, peer postgresql.Source) (sizes map[string]uint64, err error) {
	var encoded []byte
	err = c.queryPeer(ctx, peer, selectValue(&encoded, `select json_object_agg(location, size) from (
		select coalesce(substring(pg_tablespace_location(oid) from '^/.*'), ''), sum(pg_tablespace_size(oid))
		from pg_tablespace group by 1) as s (location, size)`))
	if err == nil {
		err = json.Unmarshal(encoded, &sizes)
	}
	return sizes, err
}

// InspectPeer returns the state of another instance, to which it connects as a superuser. The error
// wraps syscall.ECONNREFUSED if nothing listens there.
func (c *Client) InspectPeer(ctx context.Context, peer postgresql.Source) (postgresql.PeerState, error) {
	var state postgresql.PeerState
	var host, port sql.NullString
	var received, replayed nullLSN
	var awaitsWAL bool
	err := c.queryPeer(ctx, peer, func(ctx context.Context, conn *sql.Conn) error {
		// The order matters: a position is final if it is read after the receiver has exited.
		err := conn.QueryRowContext(ctx, `
			select not pg_is_in_recovery(), max(sender_host), max(sender_port)::text
			from pg_stat_wal_receiver where status = 'streaming'`).Scan(&state.Primary, &host, &port)
		if err != nil {
			return err
		}
		return conn.QueryRowContext(ctx, `
			select exists (select 1 from pg_stat_get_activity(null) where `+startupAwaitsWAL+`),
				pg_last_wal_receive_lsn()::text, pg_last_wal_replay_lsn()::text`).Scan(&awaitsWAL, &received, &replayed)
	})
	if err != nil {
		return postgresql.PeerState{}, fmt.Errorf("inspect standby: %w", err)
	}
	if state.Primary {
		return state, nil
	}
	if !replayed.valid {
		return postgresql.PeerState{}, errors.New("inspect standby: it reported no replay position")
	}

	if host.Valid {
		state.Upstream = net.JoinHostPort(host.String, port.String)
	}
	state.Recovering = !received.valid && !awaitsWAL
	state.Position = replayed.lsn
	if !awaitsWAL { // otherwise anything received beyond the replayed position is an incomplete record
		state.Position = max(state.Position, received.lsn)
	}
	return state, nil
}

// IsPrefixOf reports whether the complete records of this standby, up to own.Position, are a prefix of the
// peer's WAL, and the peer knows no later timeline. It connects as a superuser, and compares the
// content of the last segment, because two histories can have the same timeline number and
// positions (protocol.md K7, K14). It reports false if the peer doesn't have that segment.
func (c *Client) IsPrefixOf(ctx context.Context, peer postgresql.Source, own postgresql.Sample) (bool, error) {
	dir := pgwal.Of(c.dataDir)
	branch := wal.Branch{Timeline: own.TimelineID, Position: own.Position, History: own.History}
	ranges, err := dir.Fingerprint(branch, own.Replayed)
	if err != nil {
		return false, fmt.Errorf("compare WAL: %w", err)
	}

	for _, r := range ranges {
		ours, err := dir.Hash(r.Name, r.Offset, r.Length)
		if err != nil {
			return false, fmt.Errorf("compare WAL: %w", err)
		}

		var theirs []byte
		var laterTimeline bool
		err = c.queryPeer(ctx, peer, func(ctx context.Context, conn *sql.Conn) error {
			return conn.QueryRowContext(ctx, `
				select sha256(pg_read_binary_file($1, $2, $3, true)),
					exists (select 1 from pg_ls_dir('pg_wal') name where name like '%.history' and name collate "C" > $4)`,
				"pg_wal/"+r.Name, r.Offset, r.Length, wal.HistoryFileName(own.TimelineID)).Scan(&theirs, &laterTimeline)
		})
		if err != nil {
			return false, fmt.Errorf("compare WAL: %w", err)
		}
		if !bytes.Equal(ours, theirs) || laterTimeline {
			return false, nil
		}
	}
	return true, nil
}
