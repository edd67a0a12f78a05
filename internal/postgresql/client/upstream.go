package client

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/lib/pq"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/conninfo"
	"stolon/internal/postgresql/pgwire"
)

// CheckUpstreamLogin opens a replication connection with a primary_conninfo that a user has written, and closes it. It
// returns nil without connecting if the keeper can't connect as the WAL receiver does.
func (c *Client) CheckUpstreamLogin(ctx context.Context, text string) error {
	if _, err := conninfo.Parse(text); err != nil {
		return fmt.Errorf("primaryConninfo can't be used: %w", err)
	}
	endpoints, err := c.upstreamEndpoints(text)
	if err != nil || len(endpoints) > 1 {
		return nil
	}
	return endpoints[0].once(ctx, noQuery)
}

// InspectUpstream returns the state of the first server that answers to a primary_conninfo that a user has written.
func (c *Client) InspectUpstream(ctx context.Context, text string) (state postgresql.UpstreamState, err error) {
	endpoints, err := c.upstreamEndpoints(text)
	if err != nil {
		return state, fmt.Errorf("primaryConninfo can't be used: %w", err)
	}

	inspect := func(ctx context.Context, conn *sql.Conn) error {
		var readOnly string
		id, err := identifySystem(ctx, conn)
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
		state.SystemID, state.Timeline, state.Position = id.SystemID, id.Timeline, id.Position
		state.Primary = readOnly != "on"
		return err
	}

	for _, e := range endpoints {
		if err = e.once(ctx, inspect); err == nil {
			break
		}
	}
	return state, err
}

// upstreamEndpoints returns an endpoint for replication connections to each host of a user's primary_conninfo.
func (c *Client) upstreamEndpoints(text string) ([]endpoint, error) {
	if text == "" {
		return nil, errors.New("it is empty")
	}
	settings, err := pgwire.Resolve(text)
	if err != nil {
		return nil, err
	}
	connector, err := pgwire.NewConnector(settings)
	if err != nil {
		return nil, err
	}

	config := connector.Config
	config.Runtime = map[string]string{"replication": "true"}
	hosts := append([]pq.ConfigMultihost{{Host: config.Host, Hostaddr: config.Hostaddr, Port: config.Port}},
		config.Multi...)
	var endpoints []endpoint
	for _, host := range hosts {
		config.Host, config.Hostaddr, config.Port, config.Multi = host.Host, host.Hostaddr, host.Port, nil
		endpoints = append(endpoints, endpoint{
			config:         config,
			hosts:          func() []string { return []string{host.Host} },
			databases:      []string{"replication"}, // as the WAL receiver looks it up in a password file
			passwords:      func() []string { return []string{config.Password} },
			dial:           func(ctx context.Context, _ string) (net.Conn, error) { return dialUpstream(ctx, host) },
			authPolicy:     connector.Policy,
			revocationFile: connector.RevocationFile,
			isStopping:     func() bool { return false },
			programs:       c.local.programs,
			timeout:        c.local.timeout,
		})
	}
	return endpoints, nil
}

func dialUpstream(ctx context.Context, to pq.ConfigMultihost) (net.Conn, error) {
	host, port := to.Host, strconv.Itoa(int(to.Port))
	switch {
	case to.Hostaddr.IsValid():
		host = to.Hostaddr.String()
	case strings.HasPrefix(host, "/"):
		return new(net.Dialer).DialContext(ctx, "unix", host+"/.s.PGSQL."+port)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(host, port))
}
