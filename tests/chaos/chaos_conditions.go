package main

// A condition is a state of the cluster that begins before the workload, and ends with the event's repair.
type condition struct {
	weight int
	begin  func(*trial) (end func())
}

// The conditions to which other code refers.
const (
	receiveLag     = "receive-lag"
	replayLag      = "replay-lag"
	keeperDown     = "keeper-down"
	failingArchive = "failing-archive"
)

// lagMegabytes is the lag of a standby. With a slow link, it lasts longer than failInterval.
const lagMegabytes = 40

// conditions affect a standby for which commits don't wait, if there is one.
var conditions = map[string]condition{
	none: {weight: 8, begin: func(*trial) func() { return noRepair }},
	receiveLag: {weight: 3, begin: func(x *trial) func() {
		x.slowed = x.spare()
		undo := x.slowLink(x.slowed)
		x.createLag()
		return undo
	}},
	replayLag: {weight: 2, begin: func(x *trial) func() {
		x.mustRun(asAdmin(x.spare().SQL()), "select pg_wal_replay_pause()")
		x.createLag()
		return noRepair // the trial resumes the replay of all instances
	}},
	keeperDown: {weight: 2, begin: func(x *trial) func() {
		restart := kill(x.spare())
		if standbys := x.standbys(); len(standbys) > 0 && !x.syncStandby().Running() {
			x.setSyncStandby(standbys[0])
		}
		return restart
	}},
	failingArchive: {weight: 2, begin: func(x *trial) func() {
		x.archive.SetWritable(false)
		x.mustRun(x.source(), "select pg_switch_wal()")
		return func() { x.archive.SetWritable(true) }
	}},
}

// createLag writes WAL, and waits until the standbys other than the spare have replayed it. If commits wait for the
// spare, only the workload creates its lag.
func (x *trial) createLag() {
	if x.choices.listsAllStandbys() {
		return
	}
	x.writeWAL(x.source(), lagMegabytes)
	position := x.mustRun(x.source(), "select pg_current_wal_flush_lsn()")
	spare := x.spare()
	for _, k := range x.standbys() {
		if k != spare {
			asAdmin(k.SQL()).AwaitQuery(recoveryLimit, hasReplayed(position), "true")
		}
	}
}

func hasReplayed(position string) string {
	return "select pg_last_wal_replay_lsn() >= '" + position + "'"
}
