package client

import (
	"context"
	"database/sql"
	"errors"

	"github.com/lib/pq"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// InspectUpstream returns the state of the first server that answers to a primary_conninfo that a user has written.
func (c *Client) InspectUpstream(ctx context.Context, conninfo string) (state postgresql.UpstreamState, err error) {
	config, err := pq.NewConfig(conninfo)
	if err != nil || conninfo == "" || config.Runtime["channel_binding"] == "require" { // err may quote a password
		return state, errors.New("primaryConninfo is empty or malformed, or requires channel binding, " +
			"which the keeper doesn't support")
	}

	inspect := func(ctx context.Context, conn *sql.Conn) error {
		var position nullLSN
		var readOnly string
		err := conn.QueryRowContext(ctx, "IDENTIFY_SYSTEM").
			Scan(&state.SystemID, &state.Timeline, &position, new(sql.NullString))
		if err != nil {
			return err
		}
		if err := conn.QueryRowContext(ctx, "SHOW primary_slot_name").Scan(&state.Slot); err != nil {
			return err
		}
		err = conn.QueryRowContext(ctx, "SHOW "+conf.TokenParameter).Scan(&state.Token)
		if pqErr, ok := errors.AsType[*pq.Error](err); err != nil && (!ok || pqErr.Code.Name() != "undefined_object") {
			return err
		}
		err = conn.QueryRowContext(ctx, "SHOW transaction_read_only").Scan(&readOnly) // 13 has no in_hot_standby
		state.Position, state.Primary = position.lsn, readOnly != "on"
		return err
	}

	hosts := append([]pq.ConfigMultihost{{Host: config.Host, Hostaddr: config.Hostaddr, Port: config.Port}},
		config.Multi...)
	for _, host := range hosts {
		config.Host, config.Hostaddr, config.Port, config.Multi = host.Host, host.Hostaddr, host.Port, nil
		if err = c.upstreamEndpoint(config).once(ctx, inspect); err == nil {
			break
		}
	}
	return state, err
}
