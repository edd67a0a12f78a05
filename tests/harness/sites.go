package harness

import (
	"fmt"
	"os"
	"path/filepath"
)

// otherSite is the application name of a standby cluster, which doesn't count as a standby of its upstream.
const otherSite = "other-site"

// StandbyConfig returns the standbyConfig with which another cluster streams through this one's first proxy.
func (c *Cluster) StandbyConfig() Spec {
	c.t.Helper()
	return Spec{"standbySettings": Spec{"primaryConninfo": c.replicationConninfo()}}
}

// StandbyClusterSpec returns the part of a spec that makes a standby cluster of this one.
func (c *Cluster) StandbyClusterSpec() Spec {
	c.t.Helper()
	backUp := fmt.Sprintf("%s -D %%d -c fast -d '%s'", filepath.Join(PGBin(), "pg_basebackup"), c.replicationConninfo())
	return Spec{
		"initMode": "pitr", "pitrConfig": Spec{"dataRestoreCommand": backUp},
		"role": "standby", "standbyConfig": c.StandbyConfig(),
	}
}

func (c *Cluster) replicationConninfo() string {
	c.t.Helper()
	passfile := filepath.Join(c.Dir, "pgpass")
	if _, err := os.Stat(passfile); err != nil {
		if err := os.WriteFile(passfile, []byte("*:*:*:"+Replication+":"+ReplicationPassword+"\n"), 0o600); err != nil {
			c.t.Fatal(err)
		}
	}
	proxy := c.Proxies[0]
	return fmt.Sprintf("host=%s port=%s user=%s passfile=%s application_name=%s",
		proxy.place.Address, proxy.Port, Replication, passfile, otherSite)
}
