package daemon

import (
	"encoding/hex"
	"fmt"
	"os"
	"regexp"
	"strings"
	"uuid"

	"github.com/spf13/pflag"

	"stolon/internal/cluster"
)

// NewUID returns a random identifier of 8 hexadecimal digits.
func NewUID() string {
	u := uuid.NewV4() // other versions begin with the time
	return hex.EncodeToString(u[:4])
}

// NewBootUUID returns the identifier of one run of a keeper.
func NewBootUUID() string { return uuid.NewV4().String() }

// Program returns the description of this process that a daemon publishes in the store.
func Program() cluster.Program {
	return cluster.Program{
		Version: Version(),
		Machine: machine(),
		Host:    Host(),
	}
}

// maxNameLength keeps the tables of "stolonctl status" narrow.
const maxNameLength = 30

var invalidNameChars = regexp.MustCompile(`[^A-Za-z0-9_-]+`)

// NameFlag is --name, for the daemons that have no state on disk and so get a new UID at each start.
type NameFlag struct{ name string }

// Add adds the flag.
func (n *NameFlag) Add(fs *pflag.FlagSet) {
	fs.StringVar(&n.name, "name", "", `name of this process in messages and "stolonctl status", `+
		"where random digits follow that change with each start (default: the host name)")
}

// Check validates the value.
func (n *NameFlag) Check() error {
	if invalidNameChars.MatchString(n.name) || len(n.name) > maxNameLength {
		return fmt.Errorf("--name %q: use at most %d letters, digits, - and _", n.name, maxNameLength)
	}
	return nil
}

// NewUID returns a random UID that begins with the name, by default that of the host.
func (n *NameFlag) NewUID() string {
	name := n.name
	if name == "" {
		host, _ := os.Hostname() // the random digits suffice
		name = hostLabel(host)
	}
	if name == "" {
		return NewUID()
	}
	return name + "-" + NewUID()
}

// hostLabel turns a host name into a valid value of --name.
func hostLabel(host string) string {
	host, _, _ = strings.Cut(host, ".")
	host = invalidNameChars.ReplaceAllString(host, "")
	return strings.Trim(host[:min(len(host), maxNameLength)], "-")
}
