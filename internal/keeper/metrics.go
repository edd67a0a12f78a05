package keeper

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"stolon/internal/cluster"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/postgresql/conf"
)

// metrics are documented in doc/reference/metrics.md. Those that 0.17 has keep their names.
type metrics struct {
	collectors []prometheus.Collector

	lastClusterData prometheus.Gauge
	lastSync        prometheus.Gauge
	sleepInterval   prometheus.Gauge
	shutdown        prometheus.Gauge
	targetRole      *prometheus.GaugeVec
	localRole       *prometheus.GaugeVec
	up              prometheus.Gauge
	needsReload     prometheus.Gauge
	needsRestart    prometheus.Gauge
	transferred     prometheus.Gauge
	transferSize    prometheus.Gauge
	resyncs         *prometheus.CounterVec

	// Only a primary exposes these. On a standby a value of 0 could trigger alerts.
	syncStandbys *prometheus.GaugeVec
	standbyLag   *prometheus.GaugeVec
	unarchived   *prometheus.GaugeVec
}

func newMetrics() *metrics {
	m := &metrics{}
	vec := func(name, help string, labels ...string) *prometheus.GaugeVec {
		v := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, labels)
		m.collectors = append(m.collectors, v)
		return v
	}
	gauge := func(name, help string) prometheus.Gauge { return vec(name, help).WithLabelValues() }

	m.lastClusterData = gauge("stolon_keeper_clusterdata_last_valid_update_seconds",
		"Unix time at which valid cluster data was last read.")
	m.lastSync = gauge("stolon_keeper_last_sync_success_seconds",
		"Unix time at which the instance last matched the cluster data.")
	m.sleepInterval = gauge("stolon_keeper_sleep_interval", "Sleep interval in whole seconds.")
	m.shutdown = gauge("stolon_keeper_shutdown_seconds", "Unix time at which a termination signal arrived.")
	m.targetRole = vec("stolon_keeper_target_role", "1 for the role that the cluster data requires.", "role")
	m.localRole = vec("stolon_keeper_local_role",
		"1 for the role that the instance has, or had when it last ran.", "role")
	m.up = gauge("stolon_keeper_instance_up", "1 while PostgreSQL answers the keeper.")
	m.needsReload = gauge("stolon_keeper_needs_reload",
		"1 while a needed reload has not succeeded, or PostgreSQL rejects a changed setting.")
	m.needsRestart = gauge("stolon_keeper_needs_restart", "1 while a changed parameter waits for a restart.")
	m.transferred = gauge("stolon_keeper_copy_done_bytes",
		"Bytes that the current base backup or pg_rewind has received. 0 if neither is in progress.")
	m.transferSize = gauge("stolon_keeper_copy_total_bytes",
		"Size of the current base backup, as estimated by PostgreSQL. 0 if none is in progress.")

	m.syncStandbys = vec("stolon_keeper_synchronous_standbys",
		"Number of synchronous standbys that have every acknowledged commit. Only on a primary.")
	m.standbyLag = vec("stolon_keeper_standby_lag_bytes",
		"WAL that a streaming standby has not replayed. Only on a primary.", "standby")
	m.unarchived = vec("stolon_keeper_wal_files_to_archive",
		"Number of WAL files that wait for archive_command. Only on a primary.")

	m.resyncs = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "stolon_keeper_resyncs_total",
		Help: "Attempts to turn the data into a standby's, by method (follow, rewind, restore or basebackup) and outcome.",
	}, []string{"method", "outcome"})
	m.collectors = append(m.collectors, m.resyncs)
	for _, method := range []reconcile.ResyncMethod{
		reconcile.Follow, reconcile.Rewind, reconcile.RestoreBackup, reconcile.BaseBackup,
	} {
		m.resyncs.WithLabelValues(string(method), "done")
		m.resyncs.WithLabelValues(string(method), "failed")
	}
	return m
}

// register registers the metrics unless registerer is nil.
func (m *metrics) register(registerer prometheus.Registerer, service func() serviceReport) error {
	if registerer == nil {
		return nil
	}
	for _, c := range m.collectors {
		if err := registerer.Register(c); err != nil {
			return err
		}
	}
	return registerer.Register(newServiceCollector(service))
}

// setState updates the gauges that describe the instance.
func (m *metrics) setState(s status) {
	sample, db := s.sample(), s.cluster.DB()
	m.sleepInterval.Set(s.cluster.Settings().SleepInterval.Truncate(time.Second).Seconds())
	m.up.Set(boolToFloat(sample != nil))
	m.setPrimaryState(s)
	if db == nil {
		return
	}

	local := localRole(s)
	for _, role := range []cluster.Role{undefinedRole, cluster.RoleMaster, cluster.RoleStandby} {
		m.targetRole.WithLabelValues(string(role)).Set(boolToFloat(db.Spec.Role == role))
		m.localRole.WithLabelValues(string(role)).Set(boolToFloat(local == role))
	}
	m.needsRestart.Set(boolToFloat(sample != nil && sample.PendingRestart))
}

const undefinedRole cluster.Role = "undefined"

// localRole returns the role that the instance has, or had when it last ran.
func localRole(s status) cluster.Role {
	dir := s.instance.DataDirStatus
	isPrimary := !dir.StandbySignal
	if sample := s.sample(); sample != nil {
		isPrimary = sample.Primary
	} else if !dir.Initialized {
		return undefinedRole
	}

	if isPrimary {
		return cluster.RoleMaster
	}
	return cluster.RoleStandby
}

func (m *metrics) setPrimaryState(s status) {
	m.syncStandbys.Reset()
	m.standbyLag.Reset()

	sample := s.sample()
	if s.cluster.Data == nil || sample == nil || !sample.Primary {
		m.unarchived.Reset()
		return
	}

	if db := s.cluster.DB(); db != nil && db.Spec.SynchronousReplication {
		m.syncStandbys.WithLabelValues().Set(float64(len(s.instance.InSync)))
	}
	m.unarchived.WithLabelValues().Set(float64(sample.Unarchived))
	for _, row := range sample.Standbys {
		uid, _ := conf.DBUID(row.ApplicationName)
		if db := s.cluster.Data.DBs[uid]; db != nil {
			lag := sample.Position - min(row.Replay, sample.Position)
			m.standbyLag.WithLabelValues(db.Spec.KeeperUID).Set(float64(lag))
		}
	}
}

func (m *metrics) recordStep(step reconcile.Step) {
	if _, isReload := step.(reconcile.Reload); isReload {
		m.needsReload.Set(1)
	}
}

// recordConverged records that no step is left. Settings that PostgreSQL has rejected are still not in effect.
func (m *metrics) recordConverged(rejectedSettings []string) {
	m.lastSync.SetToCurrentTime()
	m.needsReload.Set(boolToFloat(len(rejectedSettings) > 0))
}

func (m *metrics) recordResync(method reconcile.ResyncMethod, succeeded bool) {
	outcome := "failed"
	if succeeded {
		outcome = "done"
	}
	m.resyncs.WithLabelValues(string(method), outcome).Inc()
}

// setTransfer records the progress of a base backup or rewind; nil means that none is in progress.
func (m *metrics) setTransfer(progress *cluster.BaseBackupProgress) {
	if progress == nil {
		progress = &cluster.BaseBackupProgress{}
	}
	m.transferred.Set(float64(progress.Done))
	m.transferSize.Set(float64(progress.Total))
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
