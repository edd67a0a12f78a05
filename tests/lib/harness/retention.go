package harness

import (
	"fmt"
	"time"

	"stolon/internal/cluster"
)

// FromRetentionSlot completes a query about the retention slot.
const FromRetentionSlot = " from pg_replication_slots where slot_name = '" + cluster.RetentionSlot + "'"

// AwaitRetained waits until each of the keepers reports that it retains the consumer's WAL.
func (c *Cluster) AwaitRetained(timeout time.Duration, consumer cluster.WALConsumer, keepers ...*Keeper) {
	c.t.Helper()
	for _, k := range keepers {
		Await(c.t, timeout, k.UID+" retains WAL for "+consumer.Name(), func() (string, bool) {
			info, err := c.Store.KeeperRecord(k.UID).Get(c.t.Context())
			if err != nil || info.Value == nil {
				return fmt.Sprint("no info: ", err), false
			}
			need, _ := info.Value.Retention.Need(consumer)
			return fmt.Sprintf("%+v", info.Value.Retention), need.Retained
		})
	}
}

// CycleWAL makes the primary begin that many segments. After each, it and the standbys remove the WAL that they may.
func CycleWAL(timeout time.Duration, segments int, primary *Keeper, standbys ...*Keeper) {
	for range segments {
		primary.SQL().Query("select pg_logical_emit_message(false, 'test', ''), pg_switch_wal()")
		primary.SQL().Query("checkpoint")
		end := primary.SQL().Query("select pg_current_wal_flush_lsn()")
		for _, k := range standbys {
			k.SQL().AwaitQuery(timeout, "select pg_last_wal_replay_lsn() >= '"+end+"'", "true")
			k.SQL().Query("checkpoint")
		}
	}
}
