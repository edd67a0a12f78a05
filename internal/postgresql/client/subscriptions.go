package client

import (
	"context"
	"database/sql"
)

// A subscription is a row of pg_subscription.
type subscription struct {
	oid      int64
	name     string // such as "orders in database shop"
	database string // as a login needs it
	enabled  bool
	ownSlot  string // the name of its slot, unless that is the subscription's name
}

// selectSubscriptions returns the queryFunc that stores a primary's subscriptions in dest. A standby has none.
func selectSubscriptions(dest *[]subscription) queryFunc {
	const query = `
		select s.oid, format('%I in database %I', subname, datname), login.name, subenabled,
			coalesce(nullif(subslotname, subname), '')
		from pg_subscription s join pg_database d on d.oid = subdbid,
			lateral (` + selectLoginNames + ` where oid = subdbid) as login (name)
		where not pg_is_in_recovery() order by datname, subname`
	return func(ctx context.Context, conn *sql.Conn) (err error) {
		*dest, err = queryRows(ctx, conn, query, func(rows *sql.Rows) (s subscription, err error) {
			err = rows.Scan(&s.oid, &s.name, &s.database, &s.enabled, &s.ownSlot)
			return s, err
		})
		return err
	}
}

// stoppedSubscriptions names the subscriptions that have no table, which is how pg_upgrade leaves them. Enabling such a
// subscription doesn't add its tables again, whereas a subscription that an operator has disabled keeps its tables. An
// enabled subscription is not named if its database has no tables to replicate. Only a subscription's own database
// lists the subscription's tables. If that database can't be queried, the subscription counts as stopped while it is
// disabled.
func (c *Client) stoppedSubscriptions(ctx context.Context, subscriptions []subscription) (names []string) {
	const query = `
		select not exists (select from pg_subscription_rel where srsubid = $1) and (not $2::bool
			or exists (select from pg_class where oid >= 16384 and relkind in ('r', 'p') and relpersistence <> 't'))`
	for _, s := range subscriptions {
		var stopped bool
		e := c.local.forSamples().in(s.database)
		if err := c.runCheck(ctx, e, selectValue(&stopped, query, s.oid, s.enabled)); err != nil {
			stopped = !s.enabled
		}
		if stopped {
			names = append(names, s.name)
		}
	}
	return names
}
