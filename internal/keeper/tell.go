package keeper

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/keeper/reconcile"
	"stolon/internal/postgresql/conf"
)

// metrics are those of doc/metrics.md. Their names are those of 0.17.
type metrics struct {
	lastData, lastSync, sleep, shutdown prometheus.Gauge
	target, local                       *prometheus.GaugeVec
	up                                  prometheus.Gauge
	needsReload, needsRestart           prometheus.Gauge
	copied, toCopy                      prometheus.Gauge
	resyncs                             *prometheus.CounterVec
	primary                             primaryMetrics
}

// primaryMetrics are those that only a primary has: a standby exposes none, rather
// than a 0 that an alert would take for bad news.
type primaryMetrics struct{ syncStandbys, lag, commitWait, unarchived *prometheus.GaugeVec }

func (m *metrics) register(r prometheus.Registerer) error {
	gauge := func(name, help string) prometheus.Gauge {
		return prometheus.NewGauge(prometheus.GaugeOpts{Name: "stolon_keeper_" + name, Help: help})
	}
	roles := func(name, help string) *prometheus.GaugeVec {
		return prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "stolon_keeper_" + name, Help: help}, []string{"role"})
	}
	ofPrimary := func(name, help string, labels ...string) *prometheus.GaugeVec {
		return prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "stolon_keeper_" + name, Help: help}, labels)
	}
	m.lastData = gauge("clusterdata_last_valid_update_seconds", "Unix time at which valid cluster data was last read.")
	m.lastSync = gauge("last_sync_success_seconds", "Unix time at which the instance was last found to be as it should be.")
	m.sleep = gauge("sleep_interval", "Sleep interval in whole seconds.")
	m.shutdown = gauge("shutdown_seconds", "Unix time at which a termination signal arrived.")
	m.target = roles("target_role", "1 for the role that the cluster data asks for.")
	m.local = roles("local_role", "1 for the role that the instance has, or had when it last ran.")
	m.up = gauge("instance_up", "1 while PostgreSQL answers the keeper.")
	m.needsReload = gauge("needs_reload", "1 while a needed reload has not succeeded, or PostgreSQL refuses a changed parameter.")
	m.needsRestart = gauge("needs_restart", "1 while a changed parameter waits for a restart.")
	m.copied = gauge("copy_done_bytes", "What the current copy of the master's data, or pg_rewind, has received. 0 if neither is under way.")
	m.toCopy = gauge("copy_total_bytes", "Size of the current copy, as PostgreSQL estimated at its beginning. 0 if none is under way.")
	m.resyncs = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "stolon_keeper_resyncs_total", Help: "Attempts to turn the data into a standby's, by way (follow as it is, rewind or copy) and outcome.",
	}, []string{"way", "outcome"})
	for _, way := range []reconcile.Way{reconcile.Follow, reconcile.Rewind, reconcile.Copy} { // none is missing before its first time
		for _, outcome := range []string{"done", "failed"} {
			m.resyncs.WithLabelValues(string(way), outcome)
		}
	}
	m.primary.syncStandbys = ofPrimary("synchronous_standbys", "Number of synchronous standbys that have every acknowledged commit. Only of a primary.")
	m.primary.lag = ofPrimary("standby_lag_bytes", "WAL that a streaming standby has not replayed. Only of a primary.", "standby")
	m.primary.commitWait = ofPrimary("commit_wait_seconds", "Running time of the statement whose commit has waited longest for a synchronous standby, 0 if none waits. Only of a primary.")
	m.primary.unarchived = ofPrimary("wal_files_to_archive", "Number of WAL files that wait for archive_command. Only of a primary.")
	if r == nil {
		return nil
	}
	for _, c := range []prometheus.Collector{
		m.lastData, m.lastSync, m.sleep, m.shutdown, m.target, m.local, m.up, m.needsReload, m.needsRestart, m.copied, m.toCopy, m.resyncs,
		m.primary.syncStandbys, m.primary.lag, m.primary.commitWait, m.primary.unarchived,
	} {
		if err := r.Register(c); err != nil {
			return err
		}
	}
	return nil
}

func (m *metrics) noteClusterData() { m.lastData.SetToCurrentTime() }

// setCopied records how much of a copy is there, nil while none is made.
func (m *metrics) setCopied(p *cluster.BaseBackupProgress) {
	if p == nil {
		p = &cluster.BaseBackupProgress{}
	}
	m.copied.Set(float64(p.Done))
	m.toCopy.Set(float64(p.Total))
}

// noteInSync records that no step is left. What PostgreSQL refused has not taken effect.
func (m *metrics) noteInSync(s shared) {
	m.lastSync.SetToCurrentTime()
	m.needsReload.Set(boolFloat(event.Contains(s.problems(), event.RefusedSetting)))
}

// noteState records what a run of the state machine begins with.
func (m *metrics) noteState(s shared) {
	m.sleep.Set(float64(int(s.Settings().SleepInterval.Duration / time.Second)))
	m.up.Set(boolFloat(s.Report.Sample != nil))
	m.primary.set(s)
	db := s.DB()
	if db == nil {
		return
	}
	local := "undefined"
	if r := s.Report; r.Sample != nil {
		local = map[bool]string{true: "master", false: "standby"}[r.Sample.Primary]
	} else if r.DataDir.Initialized {
		local = map[bool]string{true: "standby", false: "master"}[r.DataDir.StandbySignal]
	}
	for _, role := range []string{"undefined", "master", "standby"} {
		m.target.WithLabelValues(role).Set(boolFloat(string(db.Spec.Role) == role))
		m.local.WithLabelValues(role).Set(boolFloat(local == role))
	}
	m.needsRestart.Set(boolFloat(s.Report.Sample != nil && s.Report.Sample.PendingRestart))
}

func (m *primaryMetrics) set(s shared) {
	r := s.Report
	if s.Data == nil || r.Sample == nil || !r.Sample.Primary {
		for _, v := range []*prometheus.GaugeVec{m.syncStandbys, m.lag, m.commitWait, m.unarchived} {
			v.Reset()
		}
		return
	}
	m.syncStandbys.Reset()
	if db := s.DB(); db != nil && db.Spec.SynchronousReplication {
		m.syncStandbys.WithLabelValues().Set(float64(len(r.InSync)))
	}
	m.commitWait.WithLabelValues().Set(r.Sample.CommitWait.Seconds())
	m.unarchived.WithLabelValues().Set(float64(r.Sample.Unarchived))
	m.lag.Reset()
	for _, row := range r.Sample.Standbys {
		uid, _ := conf.DBUID(row.ApplicationName)
		if db := s.Data.DBs[uid]; db != nil {
			m.lag.WithLabelValues(db.Spec.KeeperUID).Set(float64(r.Sample.Position - min(row.Replay, r.Sample.Position)))
		}
	}
}

func (m *metrics) noteStep(step reconcile.Step) {
	if _, ok := step.(reconcile.Reload); ok {
		m.needsReload.Set(1)
	}
}

func boolFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
