package cluster

import (
	"fmt"
	"strings"

	"stolon/internal/postgresql/wal"
)

// A Token identifies the last WAL record of a demoted master, its shutdown checkpoint (protocol.md W5). It is not a
// secret.
type Token struct {
	SystemID string  `json:"systemID"`
	Timeline uint64  `json:"timeline"`
	Position wal.LSN `json:"position"` // where the record begins
	// Checksum is the record's CRC. Two sites that have diverged can have the same timeline and position.
	Checksum uint32 `json:"checksum"`
}

// String returns the form that operators pass from one site to the other.
func (t Token) String() string {
	return fmt.Sprintf("%s-%d-%s-%08x", t.SystemID, t.Timeline, t.Position, t.Checksum)
}

// ParseToken is the inverse of Token.String.
func ParseToken(text string) (t Token, ok bool) {
	var position string
	_, err := fmt.Sscanf(strings.ReplaceAll(text, "-", " "), "%s %d %s %x",
		&t.SystemID, &t.Timeline, &position, &t.Checksum)
	if err == nil {
		t.Position, err = wal.ParseLSN(position)
	}
	return t, err == nil && t.String() == text
}

// Demotion records that a cluster became a standby cluster by "stolonctl demote". The demotion is in force until the
// promotion. The record is kept after the promotion, for a former master that has been down ever since.
type Demotion struct {
	Token Token `json:"token"`
	// InitMode is that of the spec before the demotion.
	InitMode InitMode `json:"initMode"`
}

// Demote gives the cluster the spec of a standby cluster, and records the token. The cluster must have a master.
func (c *ClusterData) Demote(upstream *StandbyConfig, token Token) {
	spec := *c.Cluster.Spec
	c.Cluster.Status.Demotion = &Demotion{Token: token, InitMode: *spec.InitMode}

	// 0.17 rejects a standby cluster with initMode "new" or with a recovery target. Neither has an effect any more.
	if *spec.InitMode != InitExisting {
		spec.InitMode = new(InitExisting)
		spec.ExistingConfig = &ExistingConfig{KeeperUID: c.Master().Spec.KeeperUID}
	}
	spec.Role, spec.StandbyConfig = new(RoleStandby), upstream
	c.Cluster.Spec = &spec
}

// Demoted returns the demotion that is in force, or nil.
func (c *Cluster) Demoted() *Demotion {
	if c.Status.Demotion == nil || c.Spec.Settings().Role != RoleStandby {
		return nil
	}
	return c.Status.Demotion
}

// PromotedSpec returns the spec with the role master, and without what a demotion has changed.
func (c *Cluster) PromotedSpec() *Spec {
	spec := *c.Spec
	spec.Role = new(RoleMaster)
	d := c.Demoted()
	if d == nil {
		return &spec
	}

	spec.StandbyConfig = nil
	if d.InitMode == InitNew || (d.InitMode == InitPITR && spec.PITRConfig != nil) { // an update may have removed that
		spec.InitMode, spec.ExistingConfig = new(d.InitMode), nil
	}
	return &spec
}

// UnusedToken returns the token of a demoted cluster until it has followed the other site's promotion; otherwise "".
func (c *ClusterData) UnusedToken() string {
	d, master := c.Cluster.Demoted(), c.Master()
	if d == nil || master == nil || master.Status.TimelineID > d.Token.Timeline {
		return ""
	}
	return d.Token.String()
}
