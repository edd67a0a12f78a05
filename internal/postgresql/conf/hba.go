package conf

import (
	"cmp"
	"net/netip"
	"regexp"
	"slices"
	"strings"
)

// HBALogin is a role of stolon's and how PostgreSQL authenticates it: trust,
// md5, scram-sha-256 or, over TLS only, cert.
type HBALogin struct {
	User, Method string
	// Local is the method by the socket; "" is Method.
	Local string
}

// hbaLine is a line that lets the role into a database from an address.
func (l HBALogin) hbaLine(database, address string, tlsOnly bool) string {
	kind := "host"
	if tlsOnly || l.Method == "cert" {
		kind = "hostssl"
	}
	return strings.Join([]string{kind, database, hbaName(l.User), address, l.Method}, " ")
}

// local is the line that lets the role into a database by the socket.
func (l HBALogin) local(database string) string {
	return strings.Join([]string{"local", database, hbaName(l.User), cmp.Or(l.Local, l.Method)}, " ")
}

// HBAInput is what pg_hba.conf is made of.
type HBAInput struct {
	Superuser, Replication HBALogin
	// Strict lets stolon's roles in from the addresses of Others only; else
	// from everywhere.
	Strict bool
	// Others are the advertised addresses of the cluster's other DBs, when
	// this instance serves them; usually nil on a standby.
	Others []string
	// SlotSync lets the replication user into SyncDatabase too: standbys ask
	// there for logical slots.
	SlotSync bool
	// TLSOnly lets stolon's roles in over TLS only.
	TLSOnly bool
	// UsersKeptOut admits no other role.
	UsersKeptOut bool
	// Users are the pgHBA lines of the cluster spec; nil admits every role by
	// password, an empty list no user.
	Users []string
	// UsersMethod is how a password is asked for when Users is nil; "" is md5, which
	// takes those stored as SCRAM too.
	UsersMethod string
}

// Prober is the user, and the database, as which a proxy begins a session to see
// whether the server takes clients (doc/safety.md). Neither needs to exist: the
// server's question for a password is the answer. So no user gets in by these lines.
const Prober = "stolon-proxy"

// proberLines let proxies ask whatever the users' lines are; without them the
// server would log a refusal each time. A password is asked for in the clear, which
// the proxy never sends, while users are kept out.
func proberLines(keptOut bool) []string {
	method := "scram-sha-256"
	if keptOut {
		method = "password"
	}
	prober := HBALogin{User: Prober, Method: method}
	return []string{prober.hbaLine(Prober, "0.0.0.0/0", false), prober.hbaLine(Prober, "::0/0", false)}
}

// HBA returns the lines of pg_hba.conf.
func HBA(in HBAInput) []string {
	lines := []string{in.Superuser.local("postgres"), in.Replication.local("replication")}
	addresses := []string{"0.0.0.0/0", "::0/0"}
	if in.Strict {
		addresses = nil
		for _, other := range slices.Compact(slices.Sorted(slices.Values(in.Others))) {
			addresses = append(addresses, hbaAddress(other))
		}
		for _, a := range addresses { // in 0.17's order, which is another one here
			lines = append(lines, in.Superuser.hbaLine("all", a, in.TLSOnly), in.Replication.hbaLine("replication", a, in.TLSOnly))
		}
	} else {
		for _, a := range addresses {
			lines = append(lines, in.Superuser.hbaLine("all", a, in.TLSOnly))
		}
		for _, a := range addresses {
			lines = append(lines, in.Replication.hbaLine("replication", a, in.TLSOnly))
		}
	}
	if in.SlotSync {
		for _, a := range addresses {
			lines = append(lines, in.Replication.hbaLine(SyncDatabase, a, in.TLSOnly))
		}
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
	return lines
}

var plainHBAToken = regexp.MustCompile(`^[A-Za-z0-9_.:$][A-Za-z0-9_.:$-]*$`)

// hbaName quotes a role name where it would otherwise be a keyword, a group, a
// file or several words.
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

// hbaAddress is one host: an address with its full mask, or a name, which
// PostgreSQL resolves itself.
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
