package ctl

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/store"
	"stolon/internal/store/kv/memory"
)

// A failInterval that is too short for the other settings is accepted, as by 0.17. Every command that shows or sets it
// warns on stderr, except status, which leaves that to doctor.
func TestCommandsWarnAboutShortFailInterval(t *testing.T) {
	const want = "WARNING: failInterval is 5s, but 9s applies"
	f := newFixture(t)
	for _, args := range [][]string{
		{"init", "-y", `{"initMode":"new","sleepInterval":"2s","failInterval":"5s"}`},
		{"spec"}, {"spec", "--defaults"}, {"status"}, {"status", "-f", "json"},
		{"update", "-p", `{"sleepInterval":"3s","failInterval":"12s"}`},
		{"update", "-p", `{"sleepInterval":"2s","failInterval":"5s"}`},
	} {
		r := f.run("", args...)
		warns := strings.Contains(r.stderr, want)
		wants := !strings.Contains(strings.Join(args, " "), "12s") && args[0] != "status"
		if r.code != 0 || warns != wants || strings.Contains(r.stdout, "applies") {
			t.Errorf("stolonctl %q: %+v, want %q on stderr: %t", args, r, want, wants)
		}
	}
	f.mustRun("", "update", "-p", `{"failInterval":"9s"}`)
	f.mustRun("", "status")
}

func TestUpdate(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	f.mustRun("", "update", "-p", `{"maxStandbys":3,"pgParameters":{"datestyle":null}}`)
	spec := f.data().Cluster.Spec
	if *spec.MaxStandbys != 3 || spec.PGParameters["datestyle"] != "" || spec.PGParameters["wal_level"] != "replica" {
		t.Errorf("update --patch made %+v", spec)
	}
	if got := f.data().Cluster.ChangeTime; got.Year() != 2026 || got.Month() != 1 {
		t.Errorf("change time %v", got)
	}
	f.mustRun(`{"initMode":"new","pgHBA":[]}`, "update", "-f", "-")
	if spec := f.data().Cluster.Spec; spec.MaxStandbys != nil || spec.PGParameters != nil || spec.PGHBA == nil {
		t.Errorf("update made %+v", spec)
	}
	for message, args := range map[string][]string{
		"too many arguments": {"{}", "{}"},
		"no cluster spec provided as argument and no file provided (--file/-f option)":            {},
		"only one of cluster spec provided as argument or file must provided (--file/-f option)":  {"{}", "-f", "x"},
		"cannot read file: open testdata/none: ":                                                  {"-f", "testdata/none"},
		"failed to unmarshal cluster spec: ":                                                      {"{"},
		"failed to patch cluster spec: failed to merge patch cluster spec: invalid JSON document": {"-p", "[]"},
		"failed to patch cluster spec: failed to unmarshal patched cluster spec: maxStandbys: expected a whole " +
			"number": {"-p", `{"maxStandbys":"3"}`},
		"Cannot update cluster spec: invalid cluster spec: initMode undefined": {"{}"},
		`Cannot update cluster spec: pgParameters: "work mem" is not a valid parameter name`: {"-p",
			`{"pgParameters":{"work mem":"1"}}`},
		"Cannot update cluster spec: cannot change cluster init mode": {
			"-p", `{"initMode":"existing","existingConfig":{"keeperUID":"k"}}`,
		},
		`Cannot update cluster spec: invalid cluster spec: invalid cluster role standby when ` +
			`initMode is "new"`: {"-p", `{"role":"standby"}`},
	} {
		f.mustFail(message, "", append([]string{"update"}, args...)...)
	}
	f.mustFail("This would replace the whole cluster spec. To change only these fields, add --patch", "",
		"update", `{"maxStandbys":3}`)
	f.mustFail("nothing was written: unknown field MaxStandby;", "", "update", "-p", `{"MaxStandby":1}`)
	r := f.run("", "update", "-p", `{"checkPgrewind":1}`)
	if r.code != 0 || !strings.Contains(r.stderr, `no field "checkPgrewind"`) {
		t.Errorf("a patch with the field of a fork: %+v", r)
	}
	if h, err := f.store.History(t.Context()); err != nil || (len(h) > 0 && h[len(h)-1].Why == "") {
		t.Errorf("after a patch that changes nothing the history is %+v, %v", h, err)
	}
}

// update warns about parameters that stolon ignores or PostgreSQL rejects. status reports the latter once for all
// keepers.
func TestUpdateWarnsAboutRejectedParameters(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	f.hook = func(_ context.Context, r memory.Request) error {
		if r.Kind != memory.Commit || r.Stage != memory.After {
			return nil
		}
		// Act as the sentinel, which copies the change to the DBs, and as the keepers, which apply it.
		cd := f.data()
		for _, db := range cd.DBs {
			db.Spec.PGParameters, db.Status.Healthy = cd.Cluster.Spec.Settings().PGParameters, true
			info := cluster.KeeperInfo{UID: db.Spec.KeeperUID, Protocol: cluster.CurrentProtocol,
				PostgresState: &cluster.PostgresState{UID: db.UID, Generation: db.Generation}}
			if db.Spec.PGParameters["wrok_mem"] != "" {
				info.Problems = []event.Problem{{Code: event.RefusedSetting, Text: "pgParameters: PostgreSQL refuses wrok_mem"}}
			}
			f.put(f.store.Raw().KeeperKey(info.UID), string(store.Encode(info)))
		}
		f.put(f.store.Raw().ClusterDataKey(), string(store.Encode(cd)))
		return nil
	}
	r := f.run("", "update", "-p", `{"pgParameters":{"wrok_mem":"1","hba_file":"/x"}}`)
	if r.code != 0 || !strings.Contains(r.stderr, "hba_file is ignored: ") ||
		strings.Count(r.stderr, "PostgreSQL refuses wrok_mem") != 1 {
		t.Errorf("update: %+v", r)
	}
	out := f.mustRun("", "status")
	if strings.Count(out, "keepers keeper0, keeper1, keeper2: pgParameters: PostgreSQL refuses wrok_mem") != 1 {
		t.Errorf("status:\n%s", out)
	}
	r = f.run("", "update", "--no-wait", "-p", `{"pgParameters":{"hba_file":"/y"}}`)
	if r.code != 0 || !strings.Contains(r.stderr, "hba_file is ignored: ") || strings.Contains(r.stderr, "refuses") {
		t.Errorf("update --no-wait: %+v", r)
	}
	f.mustRun("", "update", "-p", `{"pgParameters":{"wrok_mem":null}}`)
}

func TestStrictUpdateRefusesBeforeItWrites(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	const unknown = "nothing was written: unknown field maxStandby; did you mean maxStandbys?"
	f.mustFail(unknown, "", "update", "--strict", "-p", `{"failInterval":"30s","maxStandby":1}`)
	f.mustFail(unknown, "", "update", "--strict", "--dry-run", "initMode: new\nmaxStandby: 1")
	f.mustFail("--strict waits", "", "update", "--strict", "--no-wait", "-p", `{"maxStandbys":1}`)
}

// The fixture's keepers run 0.17, which doesn't report rejected values.
func TestStrictUpdateWithoutReportsHasUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.load("async")
		r := f.run("", "update", "--strict", "-p", `{"pgParameters":{"work_mem":4096}}`)
		if r.code != exitUnknown || !strings.Contains(r.stderr, "the cluster spec has changed, but") {
			t.Errorf("update --strict: %+v, want exit code %d", r, exitUnknown)
		}
	})
}

func TestStrictUpdateOutlastsFailInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.load("async")
		start := time.Now()
		r := f.run("", "update", "--strict", "-p", `{"failInterval":"5m"}`)
		if waited := time.Since(start); r.code != exitUnknown || waited <= 5*time.Minute {
			t.Errorf("got %+v after %s of virtual time, want exit code %d after failInterval", r, waited, exitUnknown)
		}
	})
}

func TestUpdateDryRun(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	before := f.server.Revision()
	patch := `{"pgParameters":{"max_connections":"300","work_mem":"1GB"},"maxStandbys":9}`
	out := f.mustRun("", "update", "--dry-run", "-p", patch)
	for _, want := range []string{
		"+ maxStandbys: 9\n", `+ pgParameters.max_connections: "300"` + "\n", `+ pgParameters.work_mem: "1GB"` + "\n",
		"PostgreSQL must be restarted for max_connections, max_replication_slots, max_wal_senders on keeper1, keeper0, " +
			"keeper2.\nautomaticPgRestart is not set", // the master lowers max_wal_senders first
	} {
		if !strings.Contains(out, want) {
			t.Errorf("update --dry-run printed\n%s\nwithout %q", out, want)
		}
	}
	out = f.mustRun("", "update", "--dry-run", "-p", `{"automaticPgRestart":true,"maxStandbys":9}`)
	if !strings.Contains(out, "the keepers restart it") {
		t.Errorf("with automaticPgRestart: %s", out)
	}
	if out := f.mustRun("", "update", "--dry-run", "-p", `{}`); out != "The cluster spec doesn't change.\n" {
		t.Errorf("without a change: %s", out)
	}
	r := f.run("", "update", "--dry-run", "-p", `{"pgParameters":{"hba_file":"x"},"unheardOf":1}`)
	if r.code != 0 || !strings.Contains(r.stderr, "hba_file is ignored") ||
		!strings.Contains(r.stderr, `no field "unheardOf"`) {
		t.Errorf("with what is ignored: %+v", r)
	}
	f.mustFail("Cannot update cluster spec: invalid cluster spec: maxStandbys must be at least 1", "", "update",
		"--dry-run", "-p", `{"maxStandbys":0}`)
	if f.server.Revision() != before {
		t.Error("update --dry-run wrote")
	}
}

func TestUpdateWarnsOfRestartsThatItEnables(t *testing.T) {
	f := newFixture(t)
	f.load("async")
	cd := f.data()
	cd.Master().Status.RestartDue = true
	f.put(f.store.Raw().ClusterDataKey(), string(store.Encode(cd)))

	r := f.run("", "update", "--patch", `{"automaticPgRestart": true}`)
	if want := "restart PostgreSQL now for an earlier change: keeper1\n"; !strings.Contains(r.stderr, want) {
		t.Errorf("got %+v, want %q", r, want)
	}
}

func TestUpdateKeepsTheDefaultOfInit(t *testing.T) {
	const file = `{"initMode":"new"}`
	f := newFixture(t)
	for _, step := range []struct {
		args   []string
		notice string
	}{
		{[]string{"init", "--yes", file}, "gets synchronousReplication true and minSynchronousStandbys 0"},
		{[]string{"update", file}, "omits it: synchronousReplication, minSynchronousStandbys."},
		{[]string{"update", "--patch", `{"synchronousReplication":true}`}, "minSynchronousStandbys is still 0"},
	} {
		r := f.run("", step.args...)
		got := f.data().Cluster.Spec.Settings()
		if !got.Synchronous() || got.MinSynchronousStandbys != 0 || r.code != 0 || !strings.Contains(r.stderr, step.notice) {
			t.Errorf("%q: %+v and %+v, want a minimum of 0 and %q", step.args, r, got, step.notice)
		}
	}
}

func TestRejectedUpdateIsRestoredUnlessTheSpecHasChanged(t *testing.T) {
	for name, other := range map[string]func(*cluster.Spec){
		"alone":             nil,
		"another field":     func(s *cluster.Spec) { s.MaxStandbys = new(uint16(7)) },
		"another parameter": func(s *cluster.Spec) { s.PGParameters["work_mem"] = "7MB" },
	} {
		f := newFixture(t)
		f.load("async")
		f.hook = func(_ context.Context, r memory.Request) error {
			if r.Kind != memory.Commit || r.Stage != memory.After {
				return nil
			}
			cd := f.data()
			if other != nil {
				other(cd.Cluster.Spec)
			}
			for _, db := range cd.DBs {
				db.Spec.PGHBA, db.Spec.PGParameters = cd.Cluster.Spec.PGHBA, cd.Cluster.Spec.PGParameters
				f.updateKeeperInfo(db.Spec.KeeperUID, func(info *cluster.KeeperInfo) {
					info.Protocol, info.Problems = cluster.CurrentProtocol, nil
					if db.Spec.PGHBA != nil {
						info.Problems = []event.Problem{{Code: event.RefusedSetting, Text: "no", Setting: "pgHBA"}}
					}
				})
			}
			f.put(f.store.Raw().ClusterDataKey(), string(store.Encode(cd)))
			return nil
		}

		r := f.run("", "update", "--patch", `{"pgHBA":["typo"]}`)
		if restored := f.data().Cluster.Spec.PGHBA == nil; r.code != 1 || restored != (other == nil) {
			t.Errorf("%s: got %+v and restored %t", name, r, restored)
		}
	}
}
