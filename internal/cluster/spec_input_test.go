package cluster_test

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"stolon/internal/cluster"
)

// readSpec does with the text what "stolonctl init" does.
func readSpec(text string) error {
	input, err := cluster.ParseSpecInput([]byte(text))
	if err != nil {
		return err
	}
	spec, err := cluster.ParseSpec(input.JSON)
	if err == nil {
		err = spec.Validate()
	}
	return input.Locate(err)
}

func TestSpecInputIsConvertedToJSON(t *testing.T) {
	for text, want := range map[string]string{
		`{"initMode": "new"}`:                         `{"initMode":"new"}`,
		"\ufeff{\r\n\t\"initMode\": \"new\"\r\n}\r\n": `{"initMode":"new"}`,
		"\xff\xfe{\x00}\x00":                          `{}`,
		"# comment\n---\ninitMode: new":               `{"initMode":"new"}`,
		"usePgrewind: on\nmaxStandbys: 3":             `{"maxStandbys":3,"usePgrewind":true}`,
		"failInterval: 5s\nsyncTimeout: 0":            `{"failInterval":"5s","syncTimeout":0}`,
		"pgHBA: []\nrole: null":                       `{"pgHBA":[],"role":null}`,
		"pgHBA:\n- host all all all md5":              `{"pgHBA":["host all all all md5"]}`,

		"x: &x {a: 1, b: 1}\ny: &y {b: 2, c: 2}\npgParameters: {<<: [*x, *y], a: 3}": `` +
			`{"pgParameters":{"a":"3","b":"1","c":"2"},"x":null,"y":null}`,

		`{"PGParameters": {"a": 10000000000000001, "b": -1.10, "c": false, "d": null, "e": "1"}, "maxStandbys": 3}`: `` +
			`{"PGParameters":{"a":"10000000000000001","b":"-1.10","c":"false","d":null,"e":"1"},"maxStandbys":3}`,

		"pgParameters: {a: 4096, b: 0770, c: off, d: 1.10, e: }": `{"pgParameters":` +
			`{"a":"4096","b":"0770","c":"off","d":"1.10","e":null}}`,
	} {
		if got, err := cluster.ParseSpecInput([]byte(text)); err != nil || string(got.JSON) != want {
			t.Errorf("ParseSpecInput(%q) = %s, %v, want %s", text, got.JSON, err, want)
		}
	}
}

func TestInvalidSpecInputNamesItsLineAndCause(t *testing.T) {
	for text, want := range map[string]string{
		"spec.yaml":                        "neither a JSON object nor a YAML mapping",
		"# only a comment":                 "neither a JSON object nor a YAML mapping",
		"role: master\n---\nrole: standby": "more than one YAML document",
		"role: master\nrole: standby":      `line 2 repeats the key "role" of line 1`,
		"role: master\n  initMode: new":    "line 2",
		"pgHBA:\n\t- a":                    "line 2 is indented with a tab",
		"maxStandbys: many":                "maxStandbys: expected a whole number",
		"usePgrewind: perhaps":             "usePgrewind: expected true or false",
		"pgHBA: host all all all md5":      "pgHBA: expected an array",
		"pgParameters: {work_mem: [1]}":    `pgParameters["work_mem"]: expected a string`,
		"pgParameters: {<<: 1}":            `line 1: "<<" can merge only mappings`,

		"pgParameters:\n  role: a\n  work_mem: [1]":       "found array (line 3)",
		"pgParameters: {role: a}\ninitMode: new\nrole: x": "(line 3)",
		"role: master\ninitMode: NEW":                     `"NEW"; use "new", "existing" or "pitr" (line 2)`,

		"{\n\"initMode\": \"new\",\n}":          "line 2, column 18: JSON allows no comma after the last element",
		"{\"pgHBA\": [\"a\",\n]}":               "line 1, column 15: JSON allows no comma after the last element",
		"// ours\n{}":                           "line 1, column 1: JSON has no comments",
		"{\n  /* ours */}":                      "line 2, column 3: JSON has no comments",
		"{\n\"role\": \"master\" # ours\n}":     "line 2, column 18: JSON has no comments",
		"{\n“role”: 1}":                         `line 2, column 1: JSON needs straight double quotes (") instead of “`,
		"{usePgrewind:true}":                    "line 1, column 2: invalid character 'u'",
		"{\n\"role\": \"master\"":               "line 2, column 16: unexpected end of JSON input",
		"{\n\"pgHBA\": [],\n\"pgHBA\": null}":   `line 3 repeats the key "pgHBA" of line 2`,
		"{\n\"pgHBA\": [\"# M\xfcller\"]}":      "line 2 is not valid UTF-8",
		"{\n\"failInterval\": 20}":              `such as "20s", "1m30s" or "48h", found 20 (line 2)`,
		"{\"newConfig\":\n{\n\"locale\": 1}\n}": "found number (line 3)",
	} {
		if err := readSpec(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got error %v, want %q", text, err, want)
		}
	}
}

// repeatNumbered concatenates the format for the numbers from 1 to n.
func repeatNumbered(format string, n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, format, i+1, i)
	}
	return b.String()
}

func TestSpecInputPastALimitIsRefusedCheaply(t *testing.T) {
	const maxAllocation = 100 << 20
	for name, text := range map[string]string{
		"large JSON":            `{"pgHBA": ["` + strings.Repeat("x", 1<<20) + `"]}`,
		"large YAML":            "pgParameters:\n" + repeatNumbered("  p%d: %d\n", 50000),
		"nested JSON":           strings.Repeat(`{"a":`, 9000) + "1" + strings.Repeat("}", 9000),
		"nested JSON arrays":    strings.Repeat("[", 500000),
		"nested YAML":           "a: " + strings.Repeat("[", 9000) + strings.Repeat("]", 9000),
		"one long alias":        "a: &a " + strings.Repeat("x", 100000) + "\npgHBA: [" + strings.Repeat("*a,", 30000) + "]",
		"aliases of aliases":    "a0: &a0 [x]\n" + repeatNumbered("a%[1]d: &a%[1]d [*a%[2]d, *a%[2]d, *a%[2]d]\n", 30),
		"an alias of itself":    "a: &a {again: *a}",
		"a merge of its parent": "pgParameters: &a {<<: *a}",
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		err := readSpec(text)
		runtime.ReadMemStats(&after)

		if !errors.Is(err, cluster.ErrSpecRefused) {
			t.Errorf("%s: got error %v, want that of a limit", name, err)
		}
		if allocated := after.TotalAlloc - before.TotalAlloc; allocated > maxAllocation {
			t.Errorf("%s: allocated %d MiB, want at most %d", name, allocated>>20, maxAllocation>>20)
		}
	}
}

func TestLargeSpecInputBelowTheLimitsIsAccepted(t *testing.T) {
	for _, text := range []string{
		"initMode: new\npgParameters:\n" + repeatNumbered("  p%d: %d\n", 10000),
		`{"initMode": "new", "pgParameters": {` + repeatNumbered(`"p%d": %d,`, 50000) + `"last": 1}}`,
	} {
		if err := readSpec(text); err != nil {
			t.Errorf("%.40q: %v", text, err)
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
