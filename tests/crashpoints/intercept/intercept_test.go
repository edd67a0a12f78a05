package intercept

import (
	"reflect"
	"slices"
	"testing"

	"stolon/internal/keeper/monitor"
	"stolon/internal/postgresql/datadir"
)

// Only steps change the instance. The monitor gets no method that this package intercepts.
func TestMonitorCannotChangeTheInstance(t *testing.T) {
	readers := []reflect.Type{
		reflect.TypeFor[postmasterReader](), reflect.TypeFor[clientReader](), reflect.TypeFor[dataDirectoryReader](),
		reflect.TypeFor[*datadir.Reader](),
	}

	checked := 0
	for field := range reflect.TypeFor[monitor.Options]().Fields() {
		if field.Type.Kind() != reflect.Interface {
			continue
		}
		checked++
		if !slices.ContainsFunc(readers, func(r reflect.Type) bool { return r.Implements(field.Type) }) {
			t.Errorf("monitor.Options.%s has a method that is not known to be read-only", field.Name)
		}
	}
	if checked == 0 {
		t.Error("monitor.Options has no interfaces")
	}
}
