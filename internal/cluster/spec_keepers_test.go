package cluster

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

func patched(t *testing.T, s *Spec, text string) *Spec {
	t.Helper()
	input, err := ParseSpecInput([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	next, err := s.Patch(input.JSON)
	if err != nil {
		t.Fatal(err)
	}
	return next
}

func TestKeeperSettingsAreValidated(t *testing.T) {
	for section, want := range map[string]string{
		"a: {priority: 0, pgParameters: {Work_Mem: 1, auto_explain.log_wal: on, log_replication_commands: on}}": "",

		"pg-c: {}":                                   "did you mean pg_c?",
		"a: {priority: 1001}":                        "keepers.a.priority must be at most 1000",
		"a: {priority: 0, canBeMaster: true}":        "but canBeMaster is true",
		"a: {pgParameters: {max_connections: 9}}":    "at least its master's value",
		"a: {pgParameters: {fsync: off}}":            "durability",
		"a: {pgParameters: {log_file_mode: 0644}}":   "security",
		"a: {pgParameters: {wal_level: logical}}":    "replication",
		"a: {pgParameters: {TimeZone: UTC}}":         "results",
		"a: {pgParameters: {cron.database_name: x}}": "it is not about memory",
		`a: {pgParameters: {"log_x = 1 #": x}}`:      "it is not about memory",
	} {
		err := patched(t, &Spec{InitMode: new(InitNew)}, "keepers: {"+section+"}").Validate()
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", section, err, want)
		}
	}
}

func TestPatchOfAKeeperKeepsItsOtherSettings(t *testing.T) {
	s := patched(t, &Spec{}, `{"pgParameters": {"work_mem": 1, "jit": true},
		"keepers": {"a": {"priority": 5, "pgParameters": {"work_mem": 2, "log_connections": true}}}}`)
	s = patched(t, s, `{"keepers": {"a": {"pgParameters": {"LOG_CONNECTIONS": null}}}}`)

	want := map[string]string{"work_mem": "2", "jit": "true"}
	if got := s.Settings().ForKeeper("a").PGParameters; !maps.Equal(got, want) {
		t.Errorf("the keeper has %v", got)
	}
	if got := s.Settings().ForKeeper("b").PGParameters["work_mem"]; got != "1" {
		t.Errorf("another keeper has work_mem %s", got)
	}
	if got := s.Keepers["a"].EffectivePriority(KeeperInfo{Priority: 200}); got != 5 {
		t.Errorf("the priority is %d", got)
	}
	if got := UnknownFields([]byte(`{"keepers": {"a": {"prio": 1}}}`)); !slices.Equal(got, []string{"keepers.a.prio"}) {
		t.Errorf("the unknown fields are %q", got)
	}
}
