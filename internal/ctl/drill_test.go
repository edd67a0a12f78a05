package ctl

import "testing"

func TestUnsafeDrillIsRejected(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	f.upgradeProcesses()
	f.mustFail("drill not started: keeper doesn't exist", "", "drill", "--yes", "--to", "keeper9")
	f.mustFail("drill not started: create table stolon_drill: ", "", "drill", "--yes", "--connect",
		"host=127.0.0.1 port=1 user=app password=x sslmode=disable")
}
