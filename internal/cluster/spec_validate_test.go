package cluster_test

import (
	"strings"
	"testing"
	"time"

	"stolon/internal/cluster"
)

func parse(t *testing.T, spec string) *cluster.Spec {
	t.Helper()
	s, err := cluster.ParseSpec([]byte(spec))
	if err != nil {
		t.Fatalf("ParseSpec(%s): %v", spec, err)
	}
	return s
}

func wantError(t *testing.T, what string, err error, want string) {
	t.Helper()
	got := ""
	if err != nil {
		got = err.Error()
	}
	if got != want {
		t.Errorf("%s: error %q, want %q", what, got, want)
	}
}

// The rules and messages of 0.17.
func TestValidate(t *testing.T) {
	const pitr = `"initMode":"pitr","pitrConfig":{"dataRestoreCommand":"x"}`
	tests := []struct{ spec, want string }{
		{`{"initMode":"new"}`, ""},
		{`{"initMode":"new","sleepInterval":"-1s"}`, "sleepInterval must be positive"},
		{`{"initMode":"new","requestTimeout":"-1s"}`, "requestTimeout must be positive"},
		{`{"initMode":"new","convergenceTimeout":"-1s"}`, "convergenceTimeout must be positive, or 0 for no limit"},
		{`{"initMode":"new","initTimeout":"-1s"}`, "initTimeout must be positive, or 0 for no limit"},
		{`{"initMode":"new","syncTimeout":"-1s"}`, "syncTimeout must be positive, or 0 for no limit"},
		{`{"initMode":"new","dbWaitReadyTimeout":"-1s"}`, "dbWaitReadyTimeout must be positive"},
		{`{"initMode":"new","failInterval":"-1s"}`, "failInterval must be positive"},
		{`{"initMode":"new","deadKeeperRemovalInterval":"-1s"}`, "deadKeeperRemovalInterval must be positive"},
		{`{"initMode":"new","proxyCheckInterval":"-1s"}`, "proxyCheckInterval must be positive"},
		{`{"initMode":"new","proxyTimeout":"-1s"}`, "proxyTimeout must be positive"},
		{`{"initMode":"new","convergenceTimeout":"0s","initTimeout":0,"syncTimeout":0}`, ""},
		{`{"initMode":"new","proxyCheckInterval":"15s"}`, "proxyCheckInterval should be less than proxyTimeout"},
		{`{"initMode":"new","proxyTimeout":"5s"}`, "proxyCheckInterval should be less than proxyTimeout"},
		{`{"initMode":"new","maxStandbys":0}`, "maxStandbys must be at least 1"},
		{`{"initMode":"new","maxStandbysPerSender":0}`, "maxStandbysPerSender must be at least 1"},
		{`{"initMode":"new","maxSynchronousStandbys":0}`, "maxSynchronousStandbys must be at least 1"},
		{
			`{"initMode":"new","minSynchronousStandbys":2}`,
			"maxSynchronousStandbys must be greater or equal to minSynchronousStandbys",
		},
		{`{"initMode":"new","minSynchronousStandbys":0}`, ""},
		{`{"initMode":"new","directClients":true}`, ""},
		{
			`{"initMode":"new","directClients":true,"synchronousReplication":false}`,
			"directClients needs synchronousReplication, because only a confirmation by the standbys shows a master that " +
				"it has not been replaced; turn that on, or set directClients to false",
		},
		{`{}`, "initMode undefined"},
		{`{"additionalMasterReplicationSlots":["A"]}`, "initMode undefined"},
		{`{"initMode":"new","additionalMasterReplicationSlots":["a_1","A"]}`, `wrong replication slot name: "A"`},
		{`{"initMode":"new","additionalMasterReplicationSlots":["a\n"]}`, `wrong replication slot name: "a\n"`},
		{
			`{"initMode":"new","additionalMasterReplicationSlots":["stolon_a"]}`,
			`replication slot name is reserved: "stolon_a"`,
		},
		{`{"initMode":"new","additionalMasterReplicationSlots":["` + strings.Repeat("a", 56) + `"]}`, ""},
		{
			`{"initMode":"new","additionalMasterReplicationSlots":["` + strings.Repeat("a", 57) + `"]}`,
			`wrong replication slot name: "` + strings.Repeat("a", 57) + `": it has 57 bytes, the maximum is 56`,
		},
		{
			`{` + pitr + `,"role":"standby","standbyConfig":{"standbySettings":{"primarySlotName":"a-b"}}}`,
			`standbyConfig.standbySettings.primarySlotName "a-b": use at most 63 lower-case letters, digits and underscores`,
		},
		{`{"initMode":"new","syncLogicalSlots":true}`, ""},
		{`{"initMode":"new","syncLogicalSlots":true,"pgParameters":{"wal_level":"logical"}}`, ""},
		{`{"initMode":"new","syncLogicalSlots":false}`, ""},
		{`{"initMode":"new","pgHBA":["host all all all md5","a\nb"]}`, "pgHBA entries cannot contain newline characters"},
		{`{"initMode":"new","role":"standby"}`, `invalid cluster role standby when initMode is "new"`},
		{`{"initMode":"existing"}`, `existingConfig undefined. Required when initMode is "existing"`},
		{`{"initMode":"existing","existingConfig":{}}`, "existingConfig.keeperUID undefined"},
		{`{"initMode":"existing","existingConfig":{"keeperUID":"k"}}`, ""},
		{`{"initMode":"pitr"}`, `pitrConfig undefined. Required when initMode is "pitr"`},
		{`{"initMode":"pitr","pitrConfig":{}}`, "pitrConfig.DataRestoreCommand undefined"},
		{`{` + pitr + `}`, ""},
		{
			`{"initMode":"pitr","role":"standby","pitrConfig":{"dataRestoreCommand":"x","recoveryTargetSettings":{}}}`,
			"cannot define pitrConfig.RecoveryTargetSettings when required cluster role is standby",
		},
		{`{"initMode":"never"}`, `unknown initMode: "never"; use "new", "existing" or "pitr"`},
		{`{"initMode":""}`, `unknown initMode: ""; use "new", "existing" or "pitr"`},
		{
			`{"initMode":"new","defaultSUReplAccessMode":"some"}`,
			`unknown defaultSUReplAccessMode: "some"; use "all" or "strict"`,
		},
		{`{"initMode":"new","defaultSUReplAccessMode":"strict"}`, ""},
		{`{` + pitr + `,"role":"standby"}`, `standbyConfig undefined. Required when cluster role is "standby"`},
		{`{` + pitr + `,"role":"standby","standbyConfig":{}}`, ""},
		{`{"initMode":"new","role":"undefined"}`, `unknown role: "undefined"; use "master" or "standby"`},
		{
			`{"initMode":"new","role":"primary","defaultSUReplAccessMode":"some","pgHBA":["\n"]}`,
			"pgHBA entries cannot contain newline characters",
		},
	}
	for _, tt := range tests {
		wantError(t, "Validate "+tt.spec, parse(t, tt.spec).Validate(), tt.want)
	}
	wantError(t, "Validate of no spec", (*cluster.Spec)(nil).Validate(), "initMode undefined")
}

// An invalid value that 0.17 has stored doesn't prevent updates of other fields.
func TestUpdateToleratesStoredInvalidValues(t *testing.T) {
	long := strings.Repeat("b", 100)
	stored := `{"initMode":"new","deadKeeperRemovalInterval":"0s","maxStandbys":20000,` +
		`"additionalMasterReplicationSlots":["` + long + `"]}`
	for patch, want := range map[string]string{
		`{"sleepInterval":"3s"}`:                                    "",
		`{"deadKeeperRemovalInterval":"1ns"}`:                       "deadKeeperRemovalInterval must be",
		`{"maxStandbys":30000}`:                                     "maxStandbys must be at most",
		`{"requestTimeout":"0s"}`:                                   "requestTimeout must be",
		`{"additionalMasterReplicationSlots":["b` + long + `"]}`:    "wrong replication slot name",
		`{"additionalMasterReplicationSlots":["a","` + long + `"]}`: "",
	} {
		cd := cluster.New("c", parse(t, stored), time.Time{})
		next, err := cd.Cluster.Spec.Patch([]byte(patch))
		if err != nil {
			t.Fatal(err)
		}
		err = cd.UpdateSpec(next, time.Time{})
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("UpdateSpec with %s = %v, want %q", patch, err, want)
		}
	}
}

// One that 0.17 has stored already is left out, and the others are kept.
func TestOverlongSlotNameIsSkipped(t *testing.T) {
	s := parse(t, `{"initMode":"new","additionalMasterReplicationSlots":["a","`+strings.Repeat("b", 100)+`"]}`)
	if got := s.Settings().AdditionalMasterReplicationSlots; len(got) != 1 || got[0] != "a" ||
		len(s.AdditionalMasterReplicationSlots) != 2 {
		t.Errorf("slots %q of %q", got, s.AdditionalMasterReplicationSlots)
	}
	if got := s.Overrides(); len(got) != 1 || !strings.Contains(got[0], "the slot is not created") {
		t.Errorf("Overrides = %q", got)
	}
	cd := cluster.New("c", s, time.Time{})
	wantError(t, "Validate of stored data with it", cd.Validate(), "")
}

// maxStandbys limits all slots, including those of standbys.
func TestTooManySlotsAreRejectedAndReported(t *testing.T) {
	const want = "additionalMasterReplicationSlots: 3 slots exceed maxStandbys (2); " +
		"raise maxStandbys to cover these slots and one for each standby"
	s := parse(t, `{"initMode":"new","maxStandbys":2,"additionalMasterReplicationSlots":["a","b","c"]}`)
	wantError(t, "Validate", s.Validate(), want)
	wantError(t, "Validate of stored data with it", cluster.New("c", s, time.Time{}).Validate(), "")
	if got := s.Overrides(); len(got) != 1 || got[0] != want || len(s.Settings().AdditionalMasterReplicationSlots) != 3 {
		t.Errorf("Overrides = %q, slots %q", got, s.Settings().AdditionalMasterReplicationSlots)
	}
	wantError(
		t,
		"Validate of as many as fit",
		parse(t, `{"initMode":"new","maxStandbys":2,"additionalMasterReplicationSlots":["a","b"]}`).Validate(),
		"",
	)
}

func TestUpdateSpec(t *testing.T) {
	const existing = `{"initMode":"existing","existingConfig":{"keeperUID":"k"}}`
	const pitr = `"initMode":"pitr","pitrConfig":{"dataRestoreCommand":"x"}`
	const standby = `{` + pitr + `,"role":"standby","standbyConfig":{}}`
	tests := []struct{ old, next, want string }{
		{`{"initMode":"new"}`, `{"initMode":"new","maxStandbys":1,"usePgrewind":true}`, ""},
		{`{"initMode":"new"}`, existing, "cannot change cluster init mode"},
		{`{` + pitr + `}`, standby, "cannot update a cluster from master role to standby role"},
		{standby, `{` + pitr + `}`, ""},
		{`{"initMode":"new"}`, `{}`, "invalid cluster spec: initMode undefined"},
		{`{"initMode":"new"}`, `{"initMode":"new","maxStandbys":0}`, "invalid cluster spec: maxStandbys must be at least 1"},
	}
	for _, tt := range tests {
		cd := cluster.New("c", parse(t, tt.old), time.Time{})
		next := parse(t, tt.next)
		err := cd.UpdateSpec(next, time.Unix(1, 0))
		wantError(t, "UpdateSpec "+tt.old+" to "+tt.next, err, tt.want)
		if (cd.Cluster.Spec == next) != (err == nil) {
			t.Errorf("UpdateSpec %s to %s: the spec changed: %t, error %v", tt.old, tt.next, cd.Cluster.Spec == next, err)
		}
	}
}

func TestUpdateSpecRefusesTheArchiveOfTheOldVersion(t *testing.T) {
	for parameters, refused := range map[string]bool{
		`"archive_command":"old"`:                    true,
		`"archive_library":"a","a.directory":"old"`:  true,
		`"archive_command":"third","work_mem":"1MB"`: false,
	} {
		cd := cluster.New("c", parse(t, `{"initMode":"new"}`), time.Time{})
		u := &cluster.Upgrade{Phase: cluster.UpgradeServed, From: 15}
		u.Parameters = map[string]string{"archive_command": "new", "a.directory": "new", "work_mem": "2MB"}
		u.Replaced = map[string]string{"archive_command": "old", "a.directory": "old", "work_mem": "1MB"}
		cd.Cluster.Status.Upgrade = u

		next := parse(t, `{"initMode":"new","pgParameters":{`+parameters+`}}`)
		if err := cd.UpdateSpec(next, time.Time{}); (err != nil) != refused {
			t.Errorf("%s: got %v, want a refusal: %t", parameters, err, refused)
		}
	}
}

func TestMalformedClusterDataIsRejected(t *testing.T) {
	good := func() *cluster.ClusterData {
		return cluster.New("c", parse(t, `{"initMode":"new"}`), time.Time{})
	}
	tests := []struct {
		name string
		edit func(*cluster.ClusterData)
		want string
	}{
		{"good", func(*cluster.ClusterData) {}, ""},
		{"format", func(c *cluster.ClusterData) { c.FormatVersion = 2 }, "unsupported cluster data format version 2"},
		{"cluster", func(c *cluster.ClusterData) { c.Cluster = nil }, "no cluster in the cluster data"},
		{"spec", func(c *cluster.ClusterData) { c.Cluster.Spec = nil }, "no cluster spec available"},
		{
			"invalid spec",
			func(c *cluster.ClusterData) { c.Cluster.Spec.InitMode = nil },
			"clusterdata validation failed: initMode undefined",
		},
		{"nil db", func(c *cluster.ClusterData) { c.DBs["a"] = nil }, `clusterdata validation failed: db "a" has no spec`},
		{
			"db without spec",
			func(c *cluster.ClusterData) { c.DBs["a"] = &cluster.DB{} },
			`clusterdata validation failed: db "a" has no spec`,
		},
		{
			"nil keeper",
			func(c *cluster.ClusterData) { c.Keepers["a"] = nil },
			`clusterdata validation failed: keeper "a" is null`,
		},
		{"no maps", func(c *cluster.ClusterData) { c.Keepers, c.DBs = nil, nil }, ""},
	}
	for _, tt := range tests {
		cd := good()
		tt.edit(cd)
		wantError(t, "Validate of cluster data with odd "+tt.name, cd.Validate(), tt.want)
	}
	if err := (*cluster.ClusterData)(nil).Validate(); err == nil || !strings.Contains(err.Error(), "no cluster data") {
		t.Errorf("Validate of no cluster data = %v", err)
	}
}
