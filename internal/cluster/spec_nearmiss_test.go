package cluster

import (
	"strings"
	"testing"
)

func TestOnlyNearMissesAreRefused(t *testing.T) {
	for input, want := range map[string]string{
		`{"synchronous_replication":true}`:      "synchronousReplication",
		`{"min-synchronous-standbys":1}`:        "minSynchronousStandbys",
		`{"synchronusReplication":true}`:        "synchronousReplication",
		`{"maxStandbies":1}`:                    "maxStandbys",
		`{"pg_hba":[]}`:                         "pgHBA",
		`{"pgHAB":null}`:                        "pgHBA",
		`{"dataChecksums":true}`:                "newConfig.dataChecksums",
		`{"newConfig":{"data_checksums":true}}`: "newConfig.dataChecksums",
		`{"newConfig":{"pgHBA":[]}}`:            "pgHBA",

		`{"SYNCHRONOUSREPLICATION":true}`:   "",
		`{"pgParameters":{"pg_hba":"x"}}`:   "",
		`{"checkPgrewind":true}`:            "",
		`{"restartTimeout":"1s"}`:           "",
		`{"maxSynchronousStandbyLag":1}`:    "",
		`{"$schema":"x","name":"x","":"x"}`: "",
	} {
		err := CheckNearMisses([]byte(input))
		if (err != nil) != (want != "") || (err != nil && !strings.HasSuffix(err.Error(), "did you mean "+want+"?")) {
			t.Errorf("%s: got %v, want the field %q", input, err, want)
		}
	}
}
