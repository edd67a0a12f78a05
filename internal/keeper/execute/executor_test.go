package execute

import (
	"reflect"
	"slices"
	"testing"
)

// reachableMethods returns the methods of the interfaces that a value of the type can reach through this
// package's structs. Credentials is left out, because it changes nothing.
func reachableMethods(t reflect.Type) []string {
	var methods []string
	switch {
	case t.Kind() == reflect.Pointer:
		return reachableMethods(t.Elem())
	case t.Kind() == reflect.Interface && t != reflect.TypeFor[Credentials]():
		for method := range t.Methods() {
			methods = append(methods, method.Name)
		}
	case t.Kind() == reflect.Struct && t.PkgPath() == reflect.TypeFor[Executor]().PkgPath():
		for field := range t.Fields() {
			methods = append(methods, reachableMethods(field.Type)...)
		}
	}
	slices.Sort(methods)
	return slices.Compact(methods)
}

// If this test fails, either make the new work a step, or add it to the table in doc/internals/architecture.md.
func TestWorkBesideTheStepsIsLimited(t *testing.T) {
	allowed := map[string][]string{
		"tasks": {"Analyze", "Check", "RemoveOld", "RemovePrepared"},
	}
	for field := range reflect.TypeFor[Executor]().Fields() {
		if field.Name == "loop" || field.Name == "instance" { // the steps, and the shutdown that follows them
			continue
		}
		if got := reachableMethods(field.Type); !slices.Equal(got, allowed[field.Name]) {
			t.Errorf("Executor.%s can call %v, want %v", field.Name, got, allowed[field.Name])
		}
	}
}

// The inspector runs before each decision, on cached cluster data and also while the cluster is paused. If this test
// fails, make the new work a step, unless it only reads.
func TestInspectionChangesNothing(t *testing.T) {
	want := []string{
		"ExitError", "Exited", "IdentifySystem", "PendingRestart", "SelectVersion", "StandbyMinimums", "list", "read",
	}
	if got := reachableMethods(reflect.TypeFor[inspector]()); !slices.Equal(got, want) {
		t.Errorf("the inspector can call %v, want %v", got, want)
	}
}
