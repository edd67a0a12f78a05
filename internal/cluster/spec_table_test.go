package cluster

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"stolon/internal/doctest"
)

var update = flag.Bool("update", false, "regenerate the schema and the table of the cluster spec in doc/")

// jsonPaths returns the paths of the fields of a struct, each object followed by its members.
func jsonPaths(t reflect.Type, prefix string) []string {
	var paths []string
	for field := range t.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		paths = append(paths, prefix+name)

		isPointer := field.Type.Kind() == reflect.Pointer
		if isPointer && field.Type.Elem().Kind() == reflect.Struct && field.Type != reflect.TypeFor[*Duration]() {
			paths = append(paths, jsonPaths(field.Type.Elem(), prefix+name+".")...)
		}
		if field.Type.Kind() == reflect.Map && field.Type.Elem().Kind() == reflect.Struct {
			paths = append(paths, jsonPaths(field.Type.Elem(), prefix+name+".UID.")...)
		}
	}
	return paths
}

func TestSpecTableListsEveryFieldInOrder(t *testing.T) {
	var got []string
	for _, row := range specTable {
		got = append(got, row.path)
		if !strings.HasSuffix(row.description, ".") {
			t.Errorf("%s: description %q is not a sentence", row.path, row.description)
		}
	}
	if want := jsonPaths(reflect.TypeFor[Spec](), ""); !slices.Equal(got, want) {
		t.Errorf("specTable has the rows\n%q, want\n%q", got, want)
	}
}

func TestSettingsMirrorsSpec(t *testing.T) {
	spec, settings := reflect.TypeFor[Spec](), reflect.TypeFor[Settings]()
	if settings.NumField() != spec.NumField() || len(topLevelRows) != spec.NumField() {
		t.Fatalf("Spec has %d fields, Settings %d, specTable %d",
			spec.NumField(), settings.NumField(), len(topLevelRows))
	}

	for i, row := range topLevelRows {
		want := spec.Field(i)
		if row.defaultValue != nil {
			want.Type = want.Type.Elem()
			if got := reflect.TypeOf(row.defaultValue); got != want.Type {
				t.Errorf("%s: the default has type %s, want %s", row.path, got, want.Type)
			}
		}
		if got := settings.Field(i); got.Name != want.Name || got.Type != want.Type {
			t.Errorf("field %d of Settings is %s %s, want %s %s", i, got.Name, got.Type, want.Name, want.Type)
		}

		isNumber := reflect.Zero(want.Type).CanUint() || want.Type == reflect.TypeFor[Duration]()
		if hasBounds := row.bounds != nil; hasBounds != isNumber {
			t.Errorf("%s: has bounds = %t, want %t", row.path, hasBounds, isNumber)
		}
	}
}

func TestDefaultsAreInRange(t *testing.T) {
	if got := (&Spec{}).Overrides(); len(got) > 0 {
		t.Errorf("Overrides of an empty spec = %q, want none", got)
	}
}

func TestSpecDocumentationIsCurrent(t *testing.T) {
	doctest.Section(t, "../../doc/reference/cluster_spec.md", "settings", markdownTable(), *update)
	checkGenerated(t, "../../doc/reference/cluster_spec.schema.json", SpecSchema())
}

func markdownTable() string {
	change := map[effect]string{
		effectRestart:   " A change needs a restart.",
		effectInitOnly:  " Only for `init`.",
		effectImmutable: " Immutable.",
	}

	var b strings.Builder
	b.WriteString("| setting | default | description |\n|---|---|---|\n")
	for _, row := range topLevelRows {
		defaultValue := ""
		if row.defaultValue != nil && row.defaultValue != "" {
			defaultValue = fmt.Sprintf("`%v`", row.defaultValue)
		}

		description := row.description + change[row.effect]
		if row.extension {
			description += " *New.*"
		}
		if row.page != "" {
			description += fmt.Sprintf(" [Details](../%s).", row.page)
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s |\n", row.path, defaultValue, description)
	}
	return b.String()
}

func checkGenerated(t *testing.T, path string, want []byte) {
	t.Helper()
	if *update {
		if err := os.WriteFile(path, want, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s is out of date (error: %v); run: go test ./internal/cluster -update", path, err)
	}
}
