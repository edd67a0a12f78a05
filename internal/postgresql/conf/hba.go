package conf

import (
	"cmp"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"stolon/internal/postgresql"
)

// hbaLine returns the entry that admits the role to a database from an address.
func hbaLine(l postgresql.Login, database, address string, tlsOnly bool) string {
	kind := "host"
	if tlsOnly || l.Method == "cert" {
		kind = "hostssl"
	}
	return strings.Join([]string{kind, database, hbaName(l.User), address, l.Method}, " ")
}

// localLine returns the entry that admits the role to a database through a socket.
func localLine(l postgresql.Login, database string) string {
	return strings.Join([]string{"local", database, hbaName(l.User), l.LocalMethod()}, " ")
}

// HBAInput is the input of HBA.
type HBAInput struct {
	// DB is the UID of the DB that the instance holds, by which proxies identify it; "" for none.
	DB                     string
	Superuser, Replication postgresql.Login
	// Strict admits stolon's roles only from the addresses in Others, instead of from any address.
	Strict bool
	// Others are the advertised addresses of the cluster's other DBs, when
	// this instance serves them; usually nil on a standby.
	Others []string
	// SlotSync also admits the replication user to SyncDatabase, for the synchronization of logical slots.
	SlotSync bool
	// Upgrading admits the superuser to all databases through a socket, for pg_upgrade and vacuumdb.
	Upgrading bool
	// TLSOnly admits stolon's roles only with TLS.
	TLSOnly bool
	// UsersKeptOut admits only stolon's own roles.
	UsersKeptOut bool
	// Users are the pgHBA lines of the cluster spec; nil admits every role by password, and an empty list admits no
	// user.
	Users []string
	// UsersMethod is the authentication method if Users is nil. The default is md5, which also accepts
	// passwords that are stored as SCRAM.
	UsersMethod string
}

// Prober is the user and the database with which a proxy probes whether the server accepts clients
// (doc/operations/proxy.md). Neither the user nor the database needs to exist, because the probe ends at the server's
// request for a password. So the entries for Prober admit no client.
const Prober = "stolon-proxy"

// IdentityDatabase returns the database for which only the server of a DB asks Prober for a cleartext password
// (protocol.md P12). No database of that name exists.
func IdentityDatabase(dbUID string) string { return "stolon-db-" + dbUID }

// proberLines returns the entries for the probes. Without these entries, the server could log a rejection for each
// probe. While users are kept out, the entries request a cleartext password. The proxy recognizes that request, and
// never sends a password.
func proberLines(keptOut bool) []string {
	method := "scram-sha-256"
	if keptOut {
		method = "password"
	}
	prober := postgresql.Login{User: Prober, Method: method}
	return []string{hbaLine(prober, Prober, "0.0.0.0/0", false), hbaLine(prober, Prober, "::0/0", false)}
}

// HBA returns the lines of pg_hba.conf.
func HBA(in HBAInput) []string {
	lines := []string{localLine(in.Superuser, "postgres"), localLine(in.Replication, "replication")}
	if in.Upgrading {
		lines[0] = localLine(in.Superuser, "all")
	}
	addresses := []string{"0.0.0.0/0", "::0/0"}
	if in.Strict {
		addresses = nil
		for _, other := range slices.Compact(slices.Sorted(slices.Values(in.Others))) {
			addresses = append(addresses, hbaAddress(other))
		}
		for _, a := range addresses { // 0.17 orders these by address, and the others by role
			lines = append(lines, hbaLine(in.Superuser, "all", a, in.TLSOnly),
				hbaLine(in.Replication, "replication", a, in.TLSOnly))
		}
	} else {
		for _, a := range addresses {
			lines = append(lines, hbaLine(in.Superuser, "all", a, in.TLSOnly))
		}
		for _, a := range addresses {
			lines = append(lines, hbaLine(in.Replication, "replication", a, in.TLSOnly))
		}
	}
	if in.SlotSync {
		for _, a := range addresses {
			lines = append(lines, hbaLine(in.Replication, SyncDatabase, a, in.TLSOnly))
		}
	}
	if in.Superuser.Method == "cert" && !in.UsersKeptOut {
		// The users' lines would admit the superuser by its password: without TLS, or from an address that isn't
		// listed.
		rejected := postgresql.Login{User: in.Superuser.User, Method: "reject"}
		lines = append(lines, hbaLine(rejected, "all", "all", false))
	}
	if in.DB != "" {
		identity := postgresql.Login{User: Prober, Method: "password"}
		lines = append(lines, hbaLine(identity, hbaName(IdentityDatabase(in.DB)), "all", false))
	}
	switch {
	case in.UsersKeptOut:
		lines = append(lines, proberLines(true)...)
	case in.Users == nil:
		method := cmp.Or(in.UsersMethod, "md5")
		lines = append(lines, "host all all 0.0.0.0/0 "+method, "host all all ::0/0 "+method)
	default:
		lines = append(lines, proberLines(false)...)
		lines = append(lines, in.Users...)
	}

	// The keeper needs other databases than postgres if that is missing, and to list unlogged tables. This line is
	// the last one, so that it overrides none of the user's.
	return append(lines, localLine(in.Superuser, "all"))
}

// UserHBAStart returns the index at which a result of HBA has the user's lines, if it has them.
func UserHBAStart(hba, users []string) int { return len(hba) - 1 - len(users) }

var plainHBAToken = regexp.MustCompile(`^[A-Za-z0-9_.:$][A-Za-z0-9_.:$-]*$`)

// hbaName quotes a role name that would otherwise be read as a keyword, a group, a file or several
// words.
func hbaName(name string) string {
	switch strings.ToLower(name) {
	case "all", "sameuser", "samerole", "samegroup", "replication":
		return hbaQuote(name)
	}
	if !plainHBAToken.MatchString(name) {
		return hbaQuote(name)
	}
	return name
}

// hbaAddress returns the address field for one host: an IP address with a full mask, or a name, which
// PostgreSQL resolves.
func hbaAddress(address string) string {
	if ip, err := netip.ParseAddr(address); err == nil {
		ip = ip.Unmap().WithZone("")
		return netip.PrefixFrom(ip, ip.BitLen()).String()
	}
	switch strings.ToLower(address) {
	case "all", "samehost", "samenet":
		return hbaQuote(address)
	}
	if !plainHBAToken.MatchString(address) {
		return hbaQuote(address)
	}
	return address
}

func hbaQuote(s string) string { return `"` + strings.ReplaceAll(s, `"`, `""`) + `"` }
