package keeper

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// serviceReport is what the keeper has measured of the service that its instance gives.
type serviceReport struct {
	login    cluster.Login
	stages   cluster.Stages
	problems []event.Problem
	data     *cluster.ClusterData // names the standbys' keepers; may be nil
}

func (k *Keeper) serviceReport() serviceReport {
	s := k.status.load()
	report := serviceReport{login: s.login(), problems: problems(s, &k.conditions), data: s.cluster.Data}
	if s.sample() != nil {
		report.stages = s.instance.Stages
	}
	return report
}

// serviceCollector computes its metrics at each scrape, so that they are current even if a step of the reconciler
// hangs. They are documented in doc/reference/metrics.md.
type serviceCollector struct {
	report func() serviceReport

	loginFails, backlog, idle, stalled, problem *prometheus.Desc
}

func newServiceCollector(report func() serviceReport) serviceCollector {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, labels, nil)
	}
	return serviceCollector{
		report:     report,
		loginFails: desc("stolon_keeper_login_fails", "1 while new logins fail for this reason.", "reason"),
		backlog: desc("stolon_keeper_wal_stage_backlog_bytes",
			"WAL that waits for the stage.", "stage", "standby"),
		idle: desc("stolon_keeper_wal_stage_idle_seconds",
			"How long the stage has not advanced with work.", "stage", "standby"),
		stalled: desc("stolon_keeper_wal_stage_stalled",
			"1 while the stage has stalled for this cause.", "stage", "standby", "cause"),
		problem: desc("stolon_keeper_problem", "1 while the keeper publishes a problem with this code.", "code"),
	}
}

// Describe implements prometheus.Collector.
func (c serviceCollector) Describe(out chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{c.loginFails, c.backlog, c.idle, c.stalled, c.problem} {
		out <- desc
	}
}

// Collect implements prometheus.Collector.
func (c serviceCollector) Collect(out chan<- prometheus.Metric) {
	gauge := func(desc *prometheus.Desc, value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, labels...)
	}
	report := c.report()

	if report.login.Failure != "" {
		gauge(c.loginFails, 1, string(report.login.Failure))
	}
	for _, stage := range report.stages {
		var standby string
		if stage.Kind == cluster.StageFlush {
			if report.data == nil || report.data.DBs[stage.DB] == nil {
				continue
			}
			standby = report.data.DBs[stage.DB].Spec.KeeperUID
		}
		gauge(c.backlog, float64(stage.Backlog), string(stage.Kind), standby)
		gauge(c.idle, stage.Idle.Seconds(), string(stage.Kind), standby)
		if stage.State == cluster.Stalled {
			gauge(c.stalled, 1, string(stage.Kind), standby, string(stage.Cause))
		}
	}

	var codes []event.Code
	for _, problem := range report.problems {
		if !slices.Contains(codes, problem.Code) {
			codes = append(codes, problem.Code)
			gauge(c.problem, 1, string(problem.Code))
		}
	}
}
