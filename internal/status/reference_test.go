package status

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const referencePage = "../../doc/reference/status.md"

// referenceTable returns the rows of the page's table whose first column has that title.
func referenceTable(t *testing.T, title string) []string {
	t.Helper()
	page, err := os.ReadFile(referencePage)
	if err != nil {
		t.Fatal(err)
	}
	table := regexp.MustCompile(`(?m)^\| ` + title + ` \|.*\n.*\n((?:\|.*\n)+)`).FindSubmatch(page)
	if table == nil {
		t.Fatalf("%s has no table %q", referencePage, title)
	}
	return slices.Collect(strings.Lines(string(table[1])))
}

// codeWords returns the words in code font, without the brackets that mark lists.
func codeWords(text string) []string {
	var words []string
	for _, m := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(text, -1) {
		words = append(words, strings.TrimSuffix(m[1], "[]"))
	}
	return words
}

// firstColumn returns the words in code font in the first column of the rows.
func firstColumn(rows ...string) []string {
	var words []string
	for _, row := range rows {
		words = append(words, codeWords(strings.Split(row, "|")[1])...)
	}
	return words
}

// constants returns the values of the string constants of a type of this package or of package cluster, as far as their
// names begin with the prefix.
func constants(t *testing.T, typeName, prefix string) []string {
	t.Helper()
	own, _ := filepath.Glob("*.go") // valid patterns
	ofCluster, _ := filepath.Glob("../cluster/*.go")
	declaration := regexp.MustCompile(`(?m)^\t` + prefix + `\w+ +` + typeName + ` += "(.+?)"`)

	var values []string
	for _, file := range slices.Concat(own, ofCluster) {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range declaration.FindAllSubmatch(source, -1) {
			values = append(values, string(m[1]))
		}
	}
	if len(values) == 0 {
		t.Fatalf("found no constants of %s", typeName)
	}
	return values
}

// jsonFields returns the types of the JSON fields of a struct, or of the structs in a list, by their names.
func jsonFields(typ reflect.Type) map[string]reflect.Type {
	for typ.Kind() == reflect.Pointer || typ.Kind() == reflect.Slice {
		typ = typ.Elem()
	}
	fields := map[string]reflect.Type{}
	if typ.Kind() != reflect.Struct || typ.Implements(reflect.TypeFor[json.Marshaler]()) {
		return fields
	}
	for _, f := range reflect.VisibleFields(typ) {
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" && name != "-" {
			fields[name] = f.Type
		}
	}
	return fields
}

// nestedNames returns the names of a type's JSON fields at any depth.
func nestedNames(typ reflect.Type) []string {
	var names []string
	for name, field := range jsonFields(typ) {
		names = slices.Concat(names, []string{name}, nestedNames(field))
	}
	return names
}

func wantDocumented(t *testing.T, what string, documented, declared []string) {
	t.Helper()
	for _, name := range declared {
		if !slices.Contains(documented, name) {
			t.Errorf("%s lacks %q in %s", referencePage, name, what)
		}
	}
	for _, name := range documented {
		if !slices.Contains(declared, name) {
			t.Errorf("%s has %q in %s, but the code doesn't", referencePage, name, what)
		}
	}
}

func TestReferencePageHasTheStates(t *testing.T) {
	keepers := firstColumn(referenceTable(t, "state of a keeper")...)
	wantDocumented(t, "the states of keepers", keepers, constants(t, "KeeperState", ""))

	sentinels, proxies := referenceTable(t, "state of a sentinel"), referenceTable(t, "state of a proxy")
	others := firstColumn(slices.Concat(sentinels, proxies)...)
	wantDocumented(t, "the states of sentinels and proxies", others, constants(t, "ProcessState", ""))

	logins := firstColumn(referenceTable(t, "login failure")...)
	wantDocumented(t, "the login failures", logins, constants(t, "Cause", "Login"))
}

func TestReferencePageHasTheJSONFields(t *testing.T) {
	// The rows of these fields list their values.
	valueTypes := map[string]string{
		"outage": "Outage", "switchover": "SwitchoverPhase", "verdicts": "Verdicts", "cooldowns": "CooldownCause",
		"directClients": "DirectClients",
	}
	// The records of a pause and a schedule are printed whole. The page omits these fields, so they are not stable.
	unstable := []string{"id", "clusterUID", "master", "discardUnreplicated"}

	fields, rows := jsonFields(reflect.TypeFor[Status]()), referenceTable(t, "field")
	wantDocumented(t, "the fields", firstColumn(rows...), slices.Collect(maps.Keys(fields)))

	for _, row := range rows {
		var declared []string
		for _, name := range firstColumn(row) {
			if field, ok := fields[name]; ok {
				declared = append(declared, nestedNames(field)...)
			}
			if typeName, ok := valueTypes[name]; ok {
				declared = append(declared, constants(t, typeName, "")...)
			}
		}
		declared = slices.DeleteFunc(declared, func(name string) bool { return slices.Contains(unstable, name) })

		columns := strings.Split(row, "|")
		wantDocumented(t, "the row"+columns[1], codeWords(columns[2]), declared)
	}
}
