package client

import (
	"context"
	"database/sql"
	"fmt"
	"slices"

	"github.com/lib/pq"
	"go.uber.org/zap"

	"stolon/internal/postgresql"
)

// disableStatementLogging keeps the statements of a transaction out of the server's log and out of
// pg_stat_statements. They contain no passwords, but an MD5 verifier is as good as one.
var disableStatementLogging = []string{
	"set local log_statement = 'none'",
	"set local log_duration = off",
	"set local log_min_duration_statement = -1",
	"set local log_min_duration_sample = -1",
	"set local log_transaction_sample_rate = 0",
	"set local log_min_error_statement = 'panic'",
	"set local pg_stat_statements.track_utility = off",
}

// A roleChange is one CREATE ROLE or ALTER ROLE statement.
type roleChange struct {
	verb       string // "create" or "alter"
	role       string
	attributes string
	password   string // empty leaves it unchanged

	// message and fields are logged after the commit. They are the same as in stolon 0.17.
	message string
	fields  []zap.Field
}

// SetRoles creates or updates stolon's roles in one transaction.
func (c *Client) SetRoles(ctx context.Context, roles postgresql.Roles) error {
	c.log.Info("setting roles")
	var changes []roleChange
	err := c.shared.run(ctx, func(ctx context.Context, conn *sql.Conn) error {
		tx, err := conn.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer func() { _ = tx.Rollback() }() // fails after a commit

		if changes, err = planRoleChanges(ctx, tx, roles); err != nil {
			return err
		}
		if err := applyRoleChanges(ctx, tx, changes, roles.Scram); err != nil {
			return err
		}
		return tx.Commit()
	})
	if err != nil {
		return fmt.Errorf("set roles: %w", err)
	}

	for _, change := range changes {
		c.log.Info(change.message, change.fields...)
	}
	return nil
}

func planRoleChanges(ctx context.Context, tx *sql.Tx, r postgresql.Roles) ([]roleChange, error) {
	superuser := roleChange{
		verb: "alter", role: r.Superuser, attributes: "login", password: r.SuperuserPassword,
		message: "superuser password set",
	}
	if r.Superuser == r.Replication {
		superuser.attributes = "login replication"
		superuser.message = "replication role added to superuser"
		return []roleChange{superuser}, nil
	}

	replication := roleChange{
		verb: "create", role: r.Replication, attributes: "login replication", password: r.ReplicationPassword,
		message: "replication role created", fields: []zap.Field{zap.String("role", r.Replication)},
	}
	var exists bool
	err := tx.QueryRowContext(ctx, "select exists (select 1 from pg_roles where rolname = $1)", r.Replication).
		Scan(&exists)
	if err != nil {
		return nil, err
	}
	if exists {
		replication.verb = "alter"
		replication.message = "replication role updated"
	}

	if r.SuperuserPassword == "" {
		return []roleChange{replication}, nil
	}
	return []roleChange{superuser, replication}, nil
}

// applyRoleChanges sends verifiers, never passwords. They are for SCRAM if scram is set or
// password_encryption asks for it.
func applyRoleChanges(ctx context.Context, tx *sql.Tx, changes []roleChange, scram bool) error {
	if !scram {
		err := tx.QueryRowContext(ctx, "select current_setting('password_encryption') = 'scram-sha-256'").Scan(&scram)
		if err != nil {
			return err
		}
	}

	statements := slices.Clone(disableStatementLogging)
	for _, change := range changes {
		statement, err := change.statement(scram)
		if err != nil {
			return err
		}
		statements = append(statements, statement)
	}
	for _, statement := range statements {
		if _, err := tx.ExecContext(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}

func (c roleChange) statement(scram bool) (statement string, err error) {
	statement = c.verb + " role " + pq.QuoteIdentifier(c.role) + " with " + c.attributes
	if c.password == "" {
		return statement, nil
	}

	verifier := md5Verifier(c.role, c.password)
	if scram {
		if verifier, err = newScramVerifier(c.password); err != nil {
			return "", err
		}
	}
	return statement + " encrypted password " + pq.QuoteLiteral(verifier), nil
}
