package client

import (
	"context"
	"database/sql"
	"fmt"
	"slices"

	"stolon/internal/postgresql"
)

// librariesQuery lists the libraries of the C functions that were created after initdb.
const librariesQuery = "select distinct probin from pg_proc where prolang = 13 and probin is not null and oid >= 16384"

// UpgradeFacts inspects the running instance, which may be a standby. It connects to each database in turn.
func (c *Client) UpgradeFacts(ctx context.Context) (f postgresql.UpgradeFacts, err error) {
	var databases []string
	err = c.runCheck(ctx, c.local, func(ctx context.Context, conn *sql.Conn) error {
		const connectable = selectLoginNames + " where datallowconn and datconnlimit <> -2"
		if err := selectColumn(&databases, connectable)(ctx, conn); err != nil {
			return err
		}
		return conn.QueryRowContext(ctx, `
			select pg_encoding_to_char(encoding), datcollate, datctype, current_setting('data_checksums')::bool,
				pg_size_bytes(current_setting('wal_segment_size')) >> 20
			from pg_database where datname in ('template0', 'template1') order by datname limit 1`).
			Scan(&f.Encoding, &f.Collate, &f.CType, &f.Checksums, &f.SegmentMiB)
	})
	if err != nil {
		return f, err
	}

	for _, database := range databases {
		e := c.local
		e.databases = []string{database}
		var libraries []string
		if err := c.runCheck(ctx, e, selectColumn(&libraries, librariesQuery)); err != nil {
			return f, fmt.Errorf("database %q: %w", database, err)
		}
		f.Libraries = append(f.Libraries, libraries...)
	}
	slices.Sort(f.Libraries)
	f.Libraries = slices.Compact(f.Libraries)
	return f, nil
}
