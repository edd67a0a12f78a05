package main

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"stolon/internal/flagutil"
)

// longestName is how many bytes PostgreSQL keeps of a name.
const longestName = 63

// checkValues refuses a name and a password that PostgreSQL would refuse, or
// cut, in the middle of an initialisation.
func (l *login) checkValues() error {
	name, password := "--pg-"+l.kind+"-username", "--pg-"+l.kind+"-password"
	if l.file != "" {
		password = "--pg-" + l.kind + "-passwordfile"
	}
	switch {
	case l.user == "none" || l.user == "public" || strings.HasPrefix(l.user, "pg_"):
		return fmt.Errorf("%s %s: PostgreSQL reserves this name for itself; choose another one", name, l.user)
	case len(l.user) > longestName:
		return fmt.Errorf("%s %s has %d bytes, PostgreSQL allows %d", name, l.user, len(l.user), longestName)
	case !utf8.ValidString(l.user) || strings.ContainsAny(l.user, "\x00\r\n"):
		return fmt.Errorf("%s %q contains a line break or what is not UTF-8", name, l.user)
	case !utf8.ValidString(l.password) || strings.ContainsAny(l.password, "\x00\r\n"):
		return fmt.Errorf("the password of %s contains a line break, a zero byte or what is not UTF-8; choose another one", password)
	}
	return nil
}

// checkEndpoints checks the form of the addresses and ports.
func (o *options) checkEndpoints() error {
	for _, address := range strings.Split(o.listenAddress, ",") { // as PostgreSQL takes it
		if address = strings.TrimSpace(address); address != "*" {
			if err := flagutil.CheckHost("--pg-listen-address", address); err != nil {
				return err
			}
		}
	}
	return cmp.Or(flagutil.CheckHost("--pg-advertise-address", o.advertiseAddress),
		checkPort("--pg-port", o.port), checkPort("--pg-advertise-port", o.advertPort))
}

func checkPort(flag, port string) error {
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return fmt.Errorf("%s %q is not a number from 1 to 65535", flag, port)
	}
	return nil
}
