//go:build integration

package drivers

import (
	"context"
	"database/sql"
	"fmt"
	"io"
	"log"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgconn/ctxwatch"
	"github.com/jackc/pgx/v5/stdlib"
	_ "github.com/lib/pq"
)

// applicationArgument, as the first argument, makes the test binary call runApplication.
const applicationArgument = "application"

// clientTimeout is the value of every timeout, also in the other languages.
const clientTimeout = 5 * time.Second

const insertRow = "insert into transactions values ($1) on conflict do nothing"

// A writeFunc inserts and commits one row.
type writeFunc func(ctx context.Context, id string) error

// runApplication runs the cases of lib/pq and pgx, as described in timeouts_test.go.
func runApplication(url string, names []string) {
	var sessions sync.WaitGroup
	for _, name := range names {
		write, err := connectCase(url+"&application_name="+name, name)
		if err != nil {
			log.Fatalf("%s: %v", name, err)
		}
		write.report("before:" + name)
		sessions.Go(func() {
			_, _ = io.Copy(io.Discard, os.Stdin)
			write.report(name)
		})
	}
	sessions.Wait()
}

func (write writeFunc) report(id string) {
	ctx, cancel := context.WithTimeout(context.Background(), clientTimeout)
	defer cancel()
	if err := write(ctx, id); err != nil {
		fmt.Printf("error %s %q\n", id, err)
		return
	}
	fmt.Println("ok", id)
}

func connectCase(url, name string) (writeFunc, error) {
	parts := strings.Split(name, "/")
	driver, timeout, mode := parts[0], parts[1], parts[2]
	if driver == "pq" {
		db, err := sql.Open("postgres", url)
		return sqlWriter(db, mode), err
	}

	config, err := pgx.ParseConfig(url)
	if err != nil {
		return nil, err
	}
	onServer := strings.HasSuffix(timeout, "_timeout")
	if onServer {
		config.RuntimeParams[timeout] = clientTimeout.String()
	}
	if timeout == "cancel" {
		config.BuildContextWatcherHandler = func(conn *pgconn.PgConn) ctxwatch.Handler {
			return &pgconn.CancelRequestContextWatcherHandler{Conn: conn, DeadlineDelay: time.Minute}
		}
	}
	if driver == "pgx-simple" {
		config.DefaultQueryExecMode = pgx.QueryExecModeSimpleProtocol
	}
	if driver == "pgx-sql" {
		return sqlWriter(stdlib.OpenDB(*config), mode), nil
	}

	conn, err := pgx.ConnectConfig(context.Background(), config)
	return func(ctx context.Context, id string) error {
		if onServer {
			ctx = context.WithoutCancel(ctx)
		}
		return writeWithPgx(ctx, conn, mode, id)
	}, err
}

func sqlWriter(db *sql.DB, mode string) writeFunc {
	return func(ctx context.Context, id string) error {
		if mode == "autocommit" {
			_, err := db.ExecContext(ctx, insertRow, id)
			return err
		}
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		if _, err := tx.ExecContext(ctx, insertRow, id); err != nil {
			return err
		}
		return tx.Commit()
	}
}

func writeWithPgx(ctx context.Context, conn *pgx.Conn, mode, id string) error {
	switch mode {
	case "transaction":
		return pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, insertRow, id)
			return err
		})
	case "procedure":
		_, err := conn.Exec(ctx, "call insert_and_commit($1)", id)
		return err
	}

	_, err := conn.Exec(ctx, insertRow, id)
	if err == nil || mode == "autocommit" {
		return err
	}

	// The retry would write nothing, and so succeed without a standby, if it could see the row of the first attempt.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), clientTimeout)
	defer cancel()
	if conn, err = pgx.ConnectConfig(ctx, conn.Config()); err != nil {
		return err
	}
	_, err = conn.Exec(ctx, insertRow, id)
	return err
}
