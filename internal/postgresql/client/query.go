package client

import (
	"cmp"
	"context"
	"database/sql"
)

// execute returns the queryFunc that executes a statement.
func execute(statement string, args ...any) queryFunc {
	return func(ctx context.Context, conn *sql.Conn) error {
		_, err := conn.ExecContext(ctx, statement, args...)
		return err
	}
}

// selectValue returns the queryFunc that stores the result of a one-row, one-column query in dest.
func selectValue(dest any, query string, args ...any) queryFunc {
	return func(ctx context.Context, conn *sql.Conn) error {
		return conn.QueryRowContext(ctx, query, args...).Scan(dest)
	}
}

// selectColumn returns the queryFunc that stores the result of a one-column query in dest.
func selectColumn[T any](dest *[]T, query string) queryFunc {
	return func(ctx context.Context, conn *sql.Conn) (err error) {
		*dest, err = queryRows(ctx, conn, query, func(rows *sql.Rows) (value T, err error) {
			err = rows.Scan(&value)
			return value, err
		})
		return err
	}
}

// selectMap returns the queryFunc that stores the result of queryMap in dest.
func selectMap(dest *map[string]string, query string, args ...any) queryFunc {
	return func(ctx context.Context, conn *sql.Conn) (err error) {
		*dest, err = queryMap(ctx, conn, query, args...)
		return err
	}
}

// A querier is a *sql.Conn, or a *connection for prepared statements.
type querier interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

// queryRows returns all rows of a query, or an error. It never returns a partial result.
func queryRows[T any](
	ctx context.Context, q querier, query string, scan func(*sql.Rows) (T, error), args ...any,
) ([]T, error) {
	rows, err := q.QueryContext(ctx, query, args...)
	if err != nil {
		return nil, err
	}
	defer rows.Close()

	var values []T
	for rows.Next() {
		value, err := scan(rows)
		if err != nil {
			return nil, err
		}
		values = append(values, value)
	}
	if err := rows.Err(); err != nil {
		return nil, err
	}
	return values, nil
}

// queryRow returns the first row of a query.
func queryRow[T any](
	ctx context.Context, q querier, query string, scan func(*sql.Rows) (T, error), args ...any,
) (value T, err error) {
	values, err := queryRows(ctx, q, query, scan, args...)
	if len(values) == 0 {
		return value, cmp.Or(err, sql.ErrNoRows)
	}
	return values[0], nil
}

// queryMap returns the rows of a query with a key and a value column. Later rows override earlier
// ones.
func queryMap(ctx context.Context, q querier, query string, args ...any) (map[string]string, error) {
	pairs, err := queryRows(ctx, q, query, func(rows *sql.Rows) (pair [2]string, err error) {
		err = rows.Scan(&pair[0], &pair[1])
		return pair, err
	}, args...)
	if err != nil {
		return nil, err
	}

	values := make(map[string]string, len(pairs))
	for _, pair := range pairs {
		values[pair[0]] = pair[1]
	}
	return values, nil
}
