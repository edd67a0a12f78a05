package formats

import (
	"bytes"
	"encoding"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"path"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"stolon/internal/cluster"
	"stolon/internal/keeper/state"
	"stolon/internal/store"
)

var update = flag.Bool("update", false, "add the new stored fields to "+fieldsFile)

// fieldsFile has a line for each field that has ever been stored, with its JSON type. Lines are only added.
const fieldsFile = "testdata/fields.txt"

// retired has the stored fields that the types no longer have, and says why no user loses anything. A field is named as
// in fieldsFile, or by its key, and includes those below it.
var retired = map[string]string{
	"localstate/crash/happened": "migrate1To2 converts it",
	"localstate/crash/inPlace":  "migrate1To2 converts it",
	"localstate/restored/aside": "migrate1To2 converts it",
	"localstate/restored/data":  "migrate1To2 converts it",

	"localstate/lastGood/hasHBA":  "lastGood/hba says the same",
	"keepers/checkup/noArchiving": "status concludes that from the cluster spec",
	"ext/elections":               "format 1 copied an election's input there, only for support bundles",

	"keepers/postgresState/traffic": "status only guessed from it why standbys are slow",
	"keepers/checkup/collations":    "keepers/environment has them",
	"keepers/missingExtensions":     "keepers/environment has the result of each new check",
}

func isRetired(field string) bool {
	for ; field != "."; field = path.Dir(field) {
		for pattern := range retired {
			if matches, _ := path.Match(pattern, field); matches {
				return true
			}
		}
	}
	return false
}

// A document is a kind of file or key that has JSON, and that the next release may read.
type document struct {
	name    string
	pattern string // of its names in a Fixture
	content reflect.Type
}

// documents lists them all. The first pattern that matches a name counts.
var documents = []document{
	{"keeperstate", "keeperstate", reflect.TypeFor[state.Keeper]()},
	{"dbstate", "dbstate", reflect.TypeFor[state.DB]()},
	{"localstate", state.FileName, reflect.TypeFor[state.State]()},
	{"aside", "*/stolon-aside.json", reflect.TypeFor[state.AsideNote]()},

	{"clusterdata", "clusterdata", reflect.TypeFor[cluster.ClusterData]()},
	{"keepers", "keepers/info/*", reflect.TypeFor[cluster.KeeperInfo]()},
	{"sentinels", "sentinels/info/*", reflect.TypeFor[cluster.SentinelInfo]()},
	{"proxies", "proxies/info/*", reflect.TypeFor[cluster.ProxyInfo]()},
	{"state", "ext/" + store.ExtState, reflect.TypeFor[cluster.LeaderState]()},
	{"init", "ext/" + store.ExtInit, reflect.TypeFor[cluster.InitRecord]()},
	{"spec", "ext/" + store.ExtSpecExtensions, reflect.TypeFor[cluster.SpecExtensions]()},
	{"history", "ext/" + store.ExtHistory, reflect.TypeFor[cluster.History]()},
	{"timelines", "ext/" + store.ExtTimelines + "*/*", reflect.TypeFor[cluster.TimelineCreators]()},
	{"suspicions", "ext/" + store.ExtSuspicions + "*", reflect.TypeFor[cluster.Suspicion]()},
	{"duplicates", "ext/" + store.ExtDuplicates + "*", reflect.TypeFor[cluster.DuplicateKeeper]()},
	{"pause", "ext/" + store.ExtPause, reflect.TypeFor[cluster.Pause]()},
	{"operations", "ext/" + store.ExtOperations + "*", reflect.TypeFor[cluster.Operation]()},
	{"switchover", "ext/" + store.ExtSwitchover, reflect.TypeFor[cluster.Switchover]()},
	{"scheduled", "ext/" + store.ExtScheduled, reflect.TypeFor[cluster.ScheduledSwitchover]()},
	{"withdrawn", "ext/" + store.ExtWithdrawn + "*", reflect.TypeFor[any]()}, // only the key counts
	{"blocked", "ext/" + store.ExtBlocked + "*/*", reflect.TypeFor[string]()},
}

func documentOf(name string) (document, bool) {
	for _, d := range documents {
		if matches, _ := path.Match(d.pattern, name); matches {
			return d, true
		}
	}
	return document{}, false
}

// encoding/json ignores a field that it doesn't know, so a renamed field would lose its stored value without an error.
func TestNoStoredFieldIsRenamedOrRemoved(t *testing.T) {
	var present []string
	for _, d := range documents {
		present = append(present, fieldsOf(d.name, d.content)...)
	}
	text, err := os.ReadFile(fieldsFile)
	must(t, err)
	known := strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' })

	if *update {
		known = slices.Compact(slices.Sorted(slices.Values(slices.Concat(known, present))))
		must(t, os.WriteFile(fieldsFile, []byte(strings.Join(known, "\n")+"\n"), 0o644))
	}
	if len(known) == 0 {
		t.Fatalf("%s is empty", fieldsFile)
	}

	for _, line := range known {
		field, kind, _ := strings.Cut(line, " ")
		if !slices.Contains(present, line) && !isRetired(field) {
			t.Errorf("users have stored the %s %s, which is no longer read; keep it, or migrate it and add it to retired",
				kind, field)
		}
	}
}

// fieldsOf returns a line such as "localstate/crash/end number" for each value in the JSON of a type. "*" stands for
// any index or key.
func fieldsOf(name string, t reflect.Type) []string {
	if t.Implements(reflect.TypeFor[encoding.TextMarshaler]()) {
		return []string{name + " string"}
	}
	if t == reflect.TypeFor[json.RawMessage]() {
		return []string{name + " value"}
	}

	switch t.Kind() {
	case reflect.Pointer:
		return fieldsOf(name, t.Elem())
	case reflect.Slice, reflect.Array:
		return append(fieldsOf(name+"/*", t.Elem()), name+" array")
	case reflect.Map:
		return fieldsOf(name+"/*", t.Elem())
	case reflect.Struct:
		return fieldsOfStruct(name, t)
	case reflect.Interface:
		return []string{name + " value"}
	case reflect.Bool:
		return []string{name + " boolean"}
	case reflect.String:
		return []string{name + " string"}
	default:
		return []string{name + " number"}
	}
}

func fieldsOfStruct(name string, t reflect.Type) []string {
	var lines []string
	for field := range t.Fields() {
		switch key, _, _ := strings.Cut(field.Tag.Get("json"), ","); {
		case key == "" && field.Anonymous:
			lines = append(lines, fieldsOf(name, field.Type)...)
		case key == "-" || !field.IsExported():
		case key == "":
			lines = append(lines, fieldsOf(name+"/"+field.Name, field.Type)...)
		default:
			lines = append(lines, fieldsOf(name+"/"+key, field.Type)...)
		}
	}
	return lines
}

// Whatever a fixture has is still there after this version has read it and written it again.
func TestNoStoredValueIsLost(t *testing.T) {
	forEachFixture(t, func(t *testing.T, _ string, f Fixture) {
		for key := range f.Keys {
			if _, isKnown := documentOf(key); !isKnown && !isRetired(key) {
				t.Errorf("the key %s is none of the documents", key)
			}
		}

		contents := maps.Clone(f.Files)
		maps.Copy(contents, f.Keys)
		for name, content := range contents {
			d, isJSON := documentOf(name)
			if !isJSON || len(content) == 0 {
				continue
			}

			decoded := reflect.New(d.content).Interface()
			if name == state.FileName {
				decoded = open(t, f).state // through the migration
			} else {
				must(t, cluster.Unmarshal(content, decoded))
			}

			after := valuesOf(t, d.name, store.Encode(decoded))
			for field, want := range valuesOf(t, d.name, content) {
				if got := after[field]; got != want && !isRetired(field) && field != "localstate/format" {
					t.Errorf("%s: %s = %q, want %q", name, field, got, want)
				}
			}
		}
	})
}

// valuesOf returns the values in a JSON text by their paths, except for those that mean the same as a missing field.
func valuesOf(t *testing.T, name string, text []byte) map[string]string {
	t.Helper()
	var root any
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	must(t, decoder.Decode(&root))

	values := map[string]string{}
	var add func(name string, value any)
	add = func(name string, value any) {
		switch value := value.(type) {
		case map[string]any:
			for key, member := range value {
				add(name+"/"+key, member)
			}
		case []any:
			for i, element := range value {
				add(name+"/"+strconv.Itoa(i), element)
			}
		default:
			if !slices.Contains([]any{nil, false, "", json.Number("0")}, value) {
				values[name] = fmt.Sprint(value)
			}
		}
	}
	add(name, root)
	return values
}
