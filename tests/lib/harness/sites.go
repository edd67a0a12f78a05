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
	return c.StandbyConfigAt(c.Proxies[0].place.Address, c.Proxies[0].Port)
}

// StandbyConfigAt is like StandbyConfig for another address, such as that of a keeper's instance.
func (c *Cluster) StandbyConfigAt(host, port string) Spec {
	c.t.Helper()
	return Spec{"standbySettings": Spec{"primaryConninfo": c.replicationConninfo(host, port)}}
}

// StandbyClusterSpec returns the part of a spec that makes a standby cluster of this one.
func (c *Cluster) StandbyClusterSpec() Spec {
	c.t.Helper()
	conninfo := c.replicationConninfo(c.Proxies[0].place.Address, c.Proxies[0].Port)
	backUp := fmt.Sprintf("%s -D %%d -c fast -d '%s'", filepath.Join(PGBin(), "pg_basebackup"), conninfo)
	return Spec{
		"initMode": "pitr", "pitrConfig": Spec{"dataRestoreCommand": backUp},
		"role": "standby", "standbyConfig": c.StandbyConfig(),
	}
}

func (c *Cluster) replicationConninfo(host, port string) string {
	c.t.Helper()
	passfile := filepath.Join(c.Dir, "pgpass")
	if _, err := os.Stat(passfile); err != nil {
		if err := os.WriteFile(passfile, []byte("*:*:*:"+Replication+":"+ReplicationPassword+"\n"), 0o600); err != nil {
			c.t.Fatal(err)
		}
	}
	return fmt.Sprintf("host=%s port=%s user=%s passfile=%s application_name=%s",
		host, port, Replication, passfile, otherSite)
}
