// Package intercept wraps the interfaces of a keeper, so that a test can kill it or its PostgreSQL before each call
// that changes the instance or its files. Start with NewKeeper.
//
// Each wrapper embeds only the methods that change nothing. A new method in one of the keeper's interfaces therefore
// doesn't compile until it is listed among those, or is intercepted.
package intercept

import (
	"encoding/json"
	"io"
	"net"
	"os"

	"stolon/internal/keeper"
)

// AddressVariable is the environment variable with the TCP address at which the test accepts each Call.
const AddressVariable = "STOLON_TEST_CALLS"

// A Call is sent as JSON on a connection of its own. The keeper makes the call when the test closes the connection.
type Call struct {
	Keeper string // its uid
	PID    int
	Name   string
}

// NewKeeper replaces keeper.New in the test's build of stolon-keeper.
func NewKeeper(o keeper.Options) (*keeper.Keeper, error) {
	before := reporter{address: os.Getenv(AddressVariable), keeperUID: o.UID}.report

	o.Postmaster = postmaster{o.Postmaster, o.Postmaster, before}
	o.Client = client{o.Client, o.Client, before}
	o.DataDirectory = dataDirectory{o.DataDirectory, o.DataDirectory, before}
	o.Upgrader = upgrader{o.Upgrader, before}
	o.Backlog = backlog{o.Backlog, o.Backlog, before}
	o.Files = files{o.Files, o.Files, before}
	return keeper.New(o)
}

type reporter struct{ address, keeperUID string }

// report returns when the test lets the call proceed, or has ended.
func (r reporter) report(name string) {
	conn, err := net.Dial("tcp", r.address)
	if err != nil {
		return
	}
	defer conn.Close()

	if json.NewEncoder(conn).Encode(Call{Keeper: r.keeperUID, PID: os.Getpid(), Name: name}) == nil {
		_, _ = io.Copy(io.Discard, conn) // the test sends nothing
	}
}
