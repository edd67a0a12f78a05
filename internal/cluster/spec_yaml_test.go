package cluster_test

import (
	"strings"
	"testing"

	"stolon/internal/cluster"
)

func TestSpecJSONConvertsYAML(t *testing.T) {
	for text, want := range map[string]string{
		`{"initMode": "new"}`:              `{"initMode": "new"}`,
		`{usePgrewind:true}`:               `{usePgrewind:true}`, // for ParseSpec to reject
		"# comment\n---\ninitMode: new":    `{"initMode":"new"}`,
		"usePgrewind: on\nmaxStandbys: 3":  `{"maxStandbys":3,"usePgrewind":true}`,
		"failInterval: 5s\nsyncTimeout: 0": `{"failInterval":"5s","syncTimeout":0}`,
		"pgHBA: []\nrole: null":            `{"pgHBA":[],"role":null}`,
		"pgHBA:\n- host all all all md5":   `{"pgHBA":["host all all all md5"]}`,
		"unknown: &a {again: *a}":          `{"unknown":null}`,

		`{"PGParameters": {"a": 10000000000000001, "b": -1.10, "c": false, "d": null, "e": "1"}, "maxStandbys": 3}`: `` +
			`{"PGParameters":{"a":"10000000000000001","b":"-1.10","c":"false","d":null,"e":"1"},"maxStandbys":3}`,

		"pgParameters: {a: 4096, b: 0770, c: off, d: 1.10, e: }": `{"pgParameters":` +
			`{"a":"4096","b":"0770","c":"off","d":"1.10","e":null}}`,
	} {
		if got, err := cluster.SpecJSON([]byte(text)); err != nil || string(got) != want {
			t.Errorf("SpecJSON(%q) = %s, %v, want %s", text, got, err, want)
		}
	}
}

func TestInvalidYAMLSpecIsRejected(t *testing.T) {
	for text, want := range map[string]string{
		"spec.yaml":                        "neither a JSON object nor a YAML mapping",
		"# only a comment":                 "neither a JSON object nor a YAML mapping",
		"role: master\n---\nrole: standby": "more than one YAML document",
		"role: master\nrole: standby":      `line 2: mapping key "role" already defined`,
		"role: master\n  initMode: new":    "line 2",
		"maxStandbys: many":                "maxStandbys: expected a whole number",
		"usePgrewind: perhaps":             "usePgrewind: expected true or false",
		"pgHBA: host all all all md5":      "pgHBA: expected an array",
		"pgParameters: {work_mem: [1]}":    `pgParameters["work_mem"]: expected a string`,
	} {
		data, err := cluster.SpecJSON([]byte(text))
		if err == nil {
			_, err = cluster.ParseSpec(data)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got error %v, want %q", text, err, want)
		}
	}
}

func TestNearestField(t *testing.T) {
	for path, want := range map[string]string{
		"failIntervall":           "failInterval",
		"use_pg_rewind":           "usePgrewind",
		"synchronous_replication": "synchronousReplication",
		"newConfig.encodng":       "newConfig.encoding",
		"dataChecksums":           "newConfig.dataChecksums",
		"parameters":              "pgParameters",
		"ttl":                     "",
		"":                        "",
	} {
		if got := cluster.NearestField(path); got != want {
			t.Errorf("NearestField(%q) = %q, want %q", path, got, want)
		}
	}
}
