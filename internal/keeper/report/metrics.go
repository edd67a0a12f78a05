package report

import (
	"cmp"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/snapshot"
	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// snapshotCollector computes its metrics at each scrape, so that they are current even if a step hangs.
type snapshotCollector struct{ reporter *Reporter }

// Describe implements prometheus.Collector. It describes nothing, because the metrics depend on the instance's role.
func (snapshotCollector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c snapshotCollector) Collect(out chan<- prometheus.Metric) {
	s, metrics := c.reporter.opts.Snapshots.Load(), scrape(out)
	metrics.instance(s)
	metrics.stages(s)
	if s.Instance.Primary && s.Cluster.Data != nil { // on a standby a value of 0 could trigger alerts
		metrics.primary(s)
		metrics.freezing(c.reporter.opts.Checkup())
	}

	transfer := cmp.Or(c.reporter.opts.Progress.Activity.Latest().Transfer, &cluster.BaseBackupProgress{})
	metrics.gauge("stolon_keeper_copy_done_bytes",
		"Bytes that the current base backup or pg_rewind has received. 0 if neither is in progress.",
	)(float64(transfer.Done))
	metrics.gauge("stolon_keeper_copy_total_bytes",
		"Size of the current base backup, as estimated by PostgreSQL. 0 if none is in progress.",
	)(float64(transfer.Total))

	published := metrics.gauge("stolon_keeper_problem", "1 while the keeper publishes a problem with this code.", "code")
	all := c.reporter.problems(s)
	for i, problem := range all {
		if !event.Contains(all[:i], problem.Code) {
			published(1, string(problem.Code))
		}
	}
}

// scrape receives the metrics of one scrape.
type scrape chan<- prometheus.Metric

// gauge returns a function that adds a value of the gauge. It must not be called twice with the same label values.
func (out scrape) gauge(name, help string, labels ...string) func(value float64, labelValues ...string) {
	desc := prometheus.NewDesc(name, help, labels, nil)
	return func(value float64, labelValues ...string) {
		out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, labelValues...)
	}
}

func (out scrape) instance(s snapshot.Snapshot) {
	interval := s.Cluster.Settings().SleepInterval.Truncate(time.Second)
	out.gauge("stolon_keeper_sleep_interval", "Sleep interval in whole seconds.")(interval.Seconds())
	out.gauge("stolon_keeper_instance_up", "1 while PostgreSQL answers the keeper.")(boolToFloat(s.Instance.HasSample()))
	out.gauge("stolon_keeper_needs_restart", "1 while a changed parameter waits for a restart.")(
		boolToFloat(s.Instance.PendingRestart))
	if failure := s.Login().Failure; failure != "" {
		out.gauge("stolon_keeper_login_fails", "1 while new logins fail for this reason.", "reason")(1, string(failure))
	}

	var targetRole, actualRole cluster.Role // without a DB every value is 0, as with 0.17
	if db := s.Cluster.DB(); db != nil {
		targetRole, actualRole = db.Spec.Role, localRole(s.Instance)
	}
	target := out.gauge("stolon_keeper_target_role", "1 for the role that the cluster data requires.", "role")
	local := out.gauge("stolon_keeper_local_role", "1 for the role that the instance has, or had when it last ran.",
		"role")
	for _, role := range []cluster.Role{cluster.RoleUndefined, cluster.RoleMaster, cluster.RoleStandby} {
		target(boolToFloat(targetRole == role), string(role))
		local(boolToFloat(actualRole == role), string(role))
	}
}

// localRole returns the role that the instance has, or had when it last ran.
func localRole(o postgresql.Observation) cluster.Role {
	switch {
	case !o.HasSample() && !o.Initialized:
		return cluster.RoleUndefined
	case o.Primary, !o.HasSample() && !o.StandbySignal:
		return cluster.RoleMaster
	default:
		return cluster.RoleStandby
	}
}

func (out scrape) primary(s snapshot.Snapshot) {
	if db := s.Cluster.DB(); db != nil && db.Spec.SynchronousReplication {
		out.gauge("stolon_keeper_synchronous_standbys",
			"Number of synchronous standbys that have every acknowledged commit. Only on a primary.",
		)(float64(len(s.Instance.InSync)))
	}
	out.gauge("stolon_keeper_wal_files_to_archive",
		"Number of WAL files that wait for archive_command. Only on a primary.")(float64(s.Instance.Unarchived))

	lags := map[string]uint64{} // several WAL senders may have the same name
	for _, row := range s.Instance.Standbys {
		uid, _ := conf.DBUID(row.ApplicationName)
		if db := s.Cluster.Data.DBs[uid]; db != nil {
			lags[db.Spec.KeeperUID] = wal.Lag(row.Replay, s.Instance.Position)
		}
	}
	lag := out.gauge("stolon_keeper_standby_lag_bytes",
		"WAL that a streaming standby has not replayed. Only on a primary.", "standby")
	for keeperUID, bytes := range lags {
		lag(float64(bytes), keeperUID)
	}
}

// freezing adds nothing unless the instance has answered the checkup, which may be nil.
func (out scrape) freezing(checkup *cluster.Checkup) {
	if checkup == nil || checkup.Settings == nil {
		return
	}
	unfrozen := out.gauge("stolon_keeper_unfrozen_ids",
		"Age of the oldest ID that VACUUM has not frozen, by kind (transaction or multixact). "+
			"Writes fail near 2.1 billion. Only on a primary, and up to a minute old.", "kind")
	unfrozen(float64(checkup.Freezing.Transactions.Age), "transaction")
	unfrozen(float64(checkup.Freezing.Multixacts.Age), "multixact")
}

func (out scrape) stages(s snapshot.Snapshot) {
	backlog := out.gauge("stolon_keeper_wal_stage_backlog_bytes", "WAL that waits for the stage.", "stage", "standby")
	idle := out.gauge("stolon_keeper_wal_stage_idle_seconds",
		"How long the stage has not advanced with work.", "stage", "standby")
	stalled := out.gauge("stolon_keeper_wal_stage_stalled",
		"1 while the stage has stalled for this cause.", "stage", "standby", "cause")

	for _, stage := range s.Instance.Stages {
		var standby string
		if cd := s.Cluster.Data; stage.Kind == cluster.StageFlush {
			if cd == nil || cd.DBs[stage.DB] == nil {
				continue
			}
			standby = cd.DBs[stage.DB].Spec.KeeperUID
		}
		backlog(float64(stage.Backlog), string(stage.Kind), standby)
		idle(stage.Idle.Seconds(), string(stage.Kind), standby)
		if stage.State == cluster.Stalled {
			stalled(1, string(stage.Kind), standby, string(stage.Cause))
		}
	}
}
