// Package look reads from the store how a cluster is, for people and programs.
package look

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"stolon/internal/cluster"
	"stolon/internal/report"
	"stolon/internal/sentinel"
	"stolon/internal/store"
)

// ErrNoCluster reports that the store has no cluster data.
var ErrNoCluster = errors.New(`there is no cluster yet; "stolonctl init" makes one`)

// A Picture is a cluster at one moment.
type Picture struct {
	State  *store.State
	Leader string // the leading sentinel
	// Broken, unless nil, is why the cluster data can't be worked with. The report says so,
	// and the data is there to be looked at.
	Broken *cluster.FieldError
	Report report.Report
}

// At makes a picture of a snapshot of the store. The caller names the cluster, the time, for
// how long it has seen no write, and the store's timeout, and nothing else of in. With an
// error the picture has the State only: its DataErr, or ErrNoCluster, or why no process can
// use its Data, or that the store doesn't answer.
func At(ctx context.Context, c *store.Client, st *store.State, in report.In) (Picture, error) {
	p := Picture{State: st}
	switch {
	case p.State.DataErr != nil:
		return p, p.State.DataErr
	case p.State.Data == nil:
		return p, ErrNoCluster
	}
	if err := p.State.Data.Validate(); err != nil && !errors.As(err, &p.Broken) {
		return p, fmt.Errorf("the cluster data can't be used: %w; %s", err, cluster.Repair(err))
	}
	var err error
	if p.Leader, err = c.Leader(ctx, c.ElectionKey()); err != nil {
		return p, fmt.Errorf("cannot get the leading sentinel: %w", err)
	}
	in.View, in.Sentinels, in.Leader, in.Strays, in.History = sentinel.View(p.State), p.State.Sentinels, p.Leader, p.State.Strays, p.State.History()
	in.Written = map[report.Process]int64{}
	revisions := st.InfoRevisions()
	for kind, byUID := range map[report.Kind]map[string]int64{
		report.KeeperKind: revisions.Keepers, report.SentinelKind: revisions.Sentinels, report.ProxyKind: revisions.Proxies,
	} {
		for uid, revision := range byUID {
			in.Written[report.Process{Kind: kind, UID: uid}] = revision
		}
	}
	if p.Broken != nil {
		p.Report = report.Unusable(in, fmt.Sprintf("the cluster data can't be used: %s; %s", p.Broken, cluster.Repair(p.Broken)))
	} else {
		p.Report = report.Of(in)
	}
	return p, nil
}

// ProcessOf returns the process whose info has the key; false when it is no such key.
func ProcessOf(c *store.Client, key string) (report.Process, bool) {
	i := strings.LastIndex(key, "/") + 1
	kind := map[string]report.Kind{c.KeeperKey(""): report.KeeperKind, c.SentinelKey(""): report.SentinelKind, c.ProxyKey(""): report.ProxyKind}[key[:i]]
	return report.Process{Kind: kind, UID: key[i:]}, kind != ""
}
