package ctl

import (
	"bufio"
	"fmt"
	"io"
	"os"

	"stolon/internal/cluster"
)

// readInput reads a file, or standard input if the name is "-".
func (c *ctl) readInput(name string) ([]byte, error) {
	if name == "-" {
		b, err := io.ReadAll(c.stdin)
		if err != nil {
			return nil, fmt.Errorf("cannot read from stdin: %w", err)
		}
		return b, nil
	}
	b, err := os.ReadFile(name)
	if err != nil {
		return nil, fmt.Errorf("cannot read file: %w", err)
	}
	return b, nil
}

// tellUnknown warns about fields that don't exist, which are usually misspelled.
func (c *ctl) tellUnknown(spec []byte) {
	for _, field := range cluster.UnknownFields(spec) {
		fmt.Fprintf(c.stderr, "WARNING: the cluster spec has no field %q; it is ignored\n", field)
	}
}

// tellRaised warns if failInterval is so short that sentinels use a longer one, because a keeper
// might not have had the time to report.
func (c *ctl) tellRaised(set cluster.Settings) {
	least := 2*set.SleepInterval.Duration + c.StoreTimeout
	if set.FailInterval.Duration < least {
		fmt.Fprintf(c.stderr, "WARNING: failInterval is %s, but %s applies: twice sleepInterval plus the sentinels' --store-timeout (assumed to be %s)\n",
			set.FailInterval.Duration, least, c.StoreTimeout)
	}
}

// tellBlocked warns if a change has all writes wait, because the cluster has too few standbys.
func (c *ctl) tellBlocked(cd *cluster.ClusterData, before, after cluster.Settings) {
	changed := before.Synchronous() != after.Synchronous() || before.MinSynchronousStandbys != after.MinSynchronousStandbys
	if !changed || !after.Synchronous() || cd.Master() == nil {
		return
	}
	standbys := 0
	for uid, db := range cd.DBs {
		k := cd.Keepers[db.Spec.KeeperUID]
		if uid != cd.Master().UID && db.Status.Healthy && k != nil && (k.Status.CanBeSynchronousReplica == nil || *k.Status.CanBeSynchronousReplica) {
			standbys++
		}
	}
	if standbys < int(after.MinSynchronousStandbys) {
		fmt.Fprintf(c.stderr, "WARNING: ALL WRITES WAIT with this change, until there are more standbys: minSynchronousStandbys is %d, and the number of healthy standbys that can be synchronous is %d\n",
			after.MinSynchronousStandbys, standbys)
	}
}

// confirm asks the user until the answer is yes or no.
func (c *ctl) confirm() (bool, error) {
	in := bufio.NewReader(c.stdin)
	for {
		fmt.Fprint(c.stdout, "Are you sure you want to continue? [yes/no] ")
		line, err := in.ReadString('\n')
		if err != nil {
			return false, fmt.Errorf("error reading input: %w; --yes continues without asking", err)
		}
		switch line {
		case "yes\n":
			return true, nil
		case "no\n":
			fmt.Fprintln(c.stdout, "exiting")
			return false, nil
		}
		fmt.Fprintln(c.stdout, "Please enter 'yes' or 'no'")
	}
}

func tooMany(args []string, most int) error {
	if len(args) > most {
		return fmt.Errorf("too many arguments: %q", args[most:])
	}
	return nil
}
