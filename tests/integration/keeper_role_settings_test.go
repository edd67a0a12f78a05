//go:build integration

package integration

import (
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lib/pq"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
)

// The keeper's sessions work with any settings of the superuser role. Each session parameter is tried
// with unusual values.
func TestRoleSettingsDoNotAffectKeeper(t *testing.T) {
	t.Parallel()
	roles := postgresql.Roles{Superuser: "su", Replication: "repl"}
	n := newNode(t, "a", roles, "trust")
	n.initialise(cluster.NewConfig{Encoding: "UTF8", Locale: "C"})
	b := newNode(t, "b", roles, "trust")
	ctx := short(t)
	n.must(n.client.CreateSlot(ctx, conf.SlotName("b")))
	n.must(b.dataDir.BaseBackup(ctx, n.source(false, conf.SlotName("b")), postgresql.BackupMetadata{}, nil))
	b.start(n.behind("b"))
	b.caughtUp(n)
	n.query(
		"create role nobody; create schema shadow; create function shadow.pg_is_in_recovery() returns bool " +
			"language sql as 'select null::bool'",
	)

	// The session that changes the settings must not be affected by them.
	db, err := sql.Open(
		"postgres",
		fmt.Sprintf("host=127.0.0.1 port=%s user=admin dbname=template1 sslmode=disable", n.options.Port),
	)
	n.must(err)
	defer db.Close()
	n.query("create role admin superuser login")
	rows, err := db.Query(
		`select name, vartype, coalesce(min_val, ''), coalesce(max_val, ''),
			coalesce(array_to_string(enumvals, ','), ''), boot_val
		from pg_settings where context in ('user', 'superuser', 'superuser-backend', 'backend') order by name`,
	)
	n.must(err)
	odd := map[string][]string{ // values that pg_settings doesn't list
		"role": {"nobody"}, "search_path": {"shadow, pg_catalog"}, "DateStyle": {"German"},
		"IntervalStyle": {"iso_8601"}, "TimeZone": {"Asia/Kolkata"}, "client_encoding": {"LATIN1"},
	}
	for rows.Next() {
		var name, kind, low, high, words string
		var boot sql.NullString
		n.must(rows.Scan(&name, &kind, &low, &high, &words, &boot))
		switch kind {
		case "bool":
			odd[name] = append(odd[name], map[bool]string{true: "off", false: "on"}[boot.String == "on"])
		case "enum":
			for w := range strings.SplitSeq(words, ",") {
				odd[name] = append(odd[name], strings.Trim(w, `"`))
			}
		case "integer", "real":
			odd[name] = append(odd[name], "1", low, high) // 0 often turns a limit off
		case "string":
			odd[name] = append(odd[name], "no_such_thing")
		}
	}
	n.must(rows.Err())
	// All parameters are set together, each to its next odd value. Only if
	// something fails then are they tried one by one, to name those at fault.
	tried := 0
	for round := 0; ; round++ {
		var set []string
		for _, name := range cluster.SortedKeys(odd) {
			if round < len(odd[name]) {
				statement := "alter role su set " + pq.QuoteIdentifier(name) + " = " + pq.QuoteLiteral(odd[name][round])
				if _, err := db.Exec(statement); err == nil { // else PostgreSQL doesn't take it
					set = append(set, statement)
				}
			}
		}
		if len(set) == 0 {
			break
		}
		tried += len(set)
		err := workAsKeeper(n, b, roles)
		reset(t, db)
		if err == nil {
			continue
		}
		t.Errorf("with all settings of round %d: %v", round, err)
		for _, statement := range set {
			if _, err := db.Exec(statement); err != nil {
				t.Fatal(err)
			}
			if err := workAsKeeper(n, b, roles); err != nil {
				t.Errorf("%s: %v", statement, err)
			}
			reset(t, db)
		}
	}
	if tried < 250 {
		t.Errorf("only %d settings were tried", tried)
	}
}

// ask runs a query as another superuser, whom the settings don't affect.
func (n *node) ask(query string) string {
	n.t.Helper()
	db, err := sql.Open(
		"postgres",
		fmt.Sprintf("host=127.0.0.1 port=%s user=admin dbname=template1 sslmode=disable", n.options.Port),
	)
	n.must(err)
	defer db.Close()
	var v string
	n.must(db.QueryRow(query).Scan(&v))
	return v
}

// as runs a statement as another superuser.
func (n *node) as(user, statement string) {
	n.t.Helper()
	db, err := sql.Open(
		"postgres",
		fmt.Sprintf("host=127.0.0.1 port=%s user=%s dbname=template1 sslmode=disable", n.options.Port, user),
	)
	n.must(err)
	defer db.Close()
	_, err = db.Exec(statement)
	n.must(err)
}

func reset(t *testing.T, db *sql.DB) {
	t.Helper()
	if _, err := db.Exec("alter role su reset all"); err != nil {
		t.Fatal(err)
	}
}

// workAsKeeper does on both what a keeper does, once the standby has all that
// the primary has.
func workAsKeeper(primary, standby *node, roles postgresql.Roles) error {
	position := primary.ask("select pg_current_wal_flush_lsn()")
	replayed := func() bool { return standby.ask("select pg_last_wal_replay_lsn() >= '"+position+"'") == "true" }
	for deadline := time.Now().Add(30 * time.Second); !replayed(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			return errors.New("the standby doesn't catch up")
		}
	}
	if err := asKeeper(primary, roles); err != nil {
		return fmt.Errorf("primary: %w", err)
	}
	if err := asKeeper(standby, roles); err != nil {
		return fmt.Errorf("standby: %w", err)
	}
	return nil
}

// asKeeper does with new connections what a keeper does.
func asKeeper(n *node, roles postgresql.Roles) error {
	ctx := short(n.t)
	i := n.another()
	defer i.client.Close()
	s, err := i.client.Sample(ctx)
	if err != nil {
		return err
	}
	if s.ServerSystemID == "" || s.Position == 0 || len(s.FileParameters) == 0 {
		return fmt.Errorf("sample %+v", s)
	}
	if v, err := i.client.Show(ctx, "max_connections"); err != nil || v == "" {
		return fmt.Errorf("show: %q, %w", v, err)
	}
	if _, err := i.client.Slots(ctx); err != nil {
		return err
	}
	if _, err := i.client.CancelRecoveryConflicts(ctx); err != nil {
		return err
	}
	if !s.Primary {
		return nil
	}
	if err := i.client.RequestStandbyFeedback(ctx); err != nil {
		return err
	}
	return i.client.SetRoles(ctx, roles)
}
