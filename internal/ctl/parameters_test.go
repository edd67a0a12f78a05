package ctl

import (
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"

	"stolon/internal/cluster"
	"stolon/internal/store"
)

// answerParameters has keepers answer what PostgreSQL says of parameters.
func (b *bench) answerParameters(answers map[string]cluster.ParameterCheck) {
	for ch := range b.store.Watch(b.t.Context(), b.store.OperationKey(cluster.OpCheckParameters)) {
		for _, kv := range ch.Puts {
			var req cluster.Operation
			if err := json.Unmarshal(kv.Value, &req); err != nil || req.Args.SetParameters["wrok_mem"] != "1GB" || req.Args.SetParameters["hba_file"] != "" {
				b.t.Errorf("asked for %+v, %v", req, err)
			}
			st, err := b.store.State(b.t.Context())
			if err != nil {
				b.t.Error(err)
			}
			for uid, a := range answers {
				info := st.Keepers[uid]
				info.Results = info.Results.With(req, cluster.Result{State: cluster.OperationSucceeded, Parameters: a})
				b.put(b.store.KeeperKey(uid), string(store.Encode(info)))
			}
		}
	}
}

// What a change of parameters would come to is asked of PostgreSQL itself, before anything is
// written.
func TestPostgreSQLIsAskedAboutParameters(t *testing.T) {
	patch := `{"pgParameters":{"wrok_mem":"1GB","pg_stat_statements.max":"9000","hba_file":"x"}}`
	refused := map[string]string{"wrok_mem": `unrecognized configuration parameter "wrok_mem"`}
	restart := []string{"pg_stat_statements.max"}
	for _, tt := range []struct {
		name     string
		old      bool
		answers  map[string]cluster.ParameterCheck
		out, err string
	}{
		{name: "of 0.17", old: true, err: "WARNING: PostgreSQL was not asked about the parameters: its keeper runs a version that doesn't support this\n"},
		{
			name: "all answer", answers: map[string]cluster.ParameterCheck{"keeper0": {Rejected: refused, NeedsRestart: restart}, "keeper1": {Rejected: refused, NeedsRestart: restart}, "keeper2": {Rejected: refused, NeedsRestart: restart}},
			out: "PostgreSQL must be restarted for pg_stat_statements.max on keeper0, keeper2, keeper1.\n",
			err: "WARNING: pgParameters: PostgreSQL refuses wrok_mem: unrecognized configuration parameter \"wrok_mem\"\n",
		},
		{
			name: "one does not", answers: map[string]cluster.ParameterCheck{"keeper0": {Rejected: refused}, "keeper1": {}},
			err: "WARNING: PostgreSQL was not asked about the parameters: its keeper has not answered within 3s (keeper2)\n" +
				"WARNING: pgParameters: PostgreSQL refuses wrok_mem: unrecognized configuration parameter \"wrok_mem\" (keeper0)\n",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t)
				b.load("async")
				if !tt.old {
					b.modern()
				}
				go b.answerParameters(tt.answers)
				r := b.run("", "update", "--dry-run", "--patch", patch)
				if r.code != 0 || !strings.Contains(r.out, tt.out) || !strings.HasSuffix(r.errout, tt.err) || !strings.Contains(r.errout, "hba_file is ignored") {
					t.Errorf("update --dry-run: %+v", r)
				}
			})
		})
	}
}

// A value that PostgreSQL refuses changes nothing, so it requires no restart.
func TestARefusedValueRequiresNoRestart(t *testing.T) {
	refused := cluster.ParameterCheck{Rejected: map[string]string{"max_locks_per_transaction": "invalid value", "shared_buffers": "invalid value"}}
	for _, tt := range []struct {
		name string
		last cluster.ParameterCheck // of the third keeper
		out  string
	}{
		{"all refuse", refused, ""},
		{"one accepts", cluster.ParameterCheck{NeedsRestart: []string{"max_locks_per_transaction"}}, "PostgreSQL must be restarted for max_locks_per_transaction, shared_buffers on "},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t)
				b.load("async")
				b.modern()
				go b.answerParameters(map[string]cluster.ParameterCheck{"keeper0": refused, "keeper1": refused, "keeper2": tt.last})
				r := b.run("", "update", "--dry-run", "--patch", `{"pgParameters":{"wrok_mem":"1GB","max_locks_per_transaction":"many","shared_buffers":"nonsense"}}`)
				if !strings.Contains(r.out, tt.out) || strings.Contains(r.out, "must be restarted") != (tt.out != "") ||
					!strings.Contains(r.errout, "pgParameters: PostgreSQL refuses shared_buffers: invalid value") {
					t.Errorf("update --dry-run: %+v", r)
				}
			})
		})
	}
}
