package client

import (
	"context"
	"database/sql"
	"strings"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/datadir"
)

// addFileParameters sets s.FileParameters and s.InvalidExtensionParameters. If the server can't report them, for
// example because of a value in another encoding, addFileParameters reads postgresql.conf itself. Keeping the values of
// the previous sample would be unsafe, because they may hide a source of WAL.
func addFileParameters(ctx context.Context, q querier, files datadir.Config, s *postgresql.Sample) error {
	// A parameter that is pending a restart has an error too, although its value is valid.
	s.FileParameters = map[string]string{}
	_, err := queryRows(ctx, q, `
		select name, setting, error is not null and name like '%.%' and
			lower(name) not in (select lower(name) from pg_show_all_settings() where pending_restart)
		from pg_file_settings where name is not null and setting is not null order by seqno`,
		func(rows *sql.Rows) (name string, err error) {
			var value string
			var invalid bool
			err = rows.Scan(&name, &value, &invalid)
			s.FileParameters[name] = value
			if invalid {
				s.InvalidExtensionParameters = append(s.InvalidExtensionParameters, strings.ToLower(name))
			}
			return name, err
		})
	if err == nil || breaksConnection(err) {
		return err
	}

	s.FileParameters, _ = files.Parameters() // none are known if the file is unreadable
	return nil
}
