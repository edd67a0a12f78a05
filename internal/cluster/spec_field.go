package cluster

import (
	"errors"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strings"
	"time"
)

// specRow is one row of specTable.
type specRow struct {
	path         string   // in JSON, such as newConfig.locale
	defaultValue any      // of the field's type in Settings; nil for none
	bounds       bounds   // nil unless the field is a number or a duration
	enum         []string // the allowed values, if there is a fixed set
	extension    bool     // 0.17 doesn't know the field
	effect       effect
	page         string // in doc/, with details
	description  string
}

// effect says when a change of a field takes effect.
type effect int

const (
	effectImmediate effect = iota
	effectRestart
	effectPerParameter
	effectInitOnly
	effectImmutable
)

func (e effect) String() string {
	const restart = "when PostgreSQL is restarted on each keeper, which automaticPgRestart does automatically."
	switch e {
	case effectRestart:
		return "A change takes effect " + restart
	case effectPerParameter:
		return "Most parameters take effect at once. Others take effect " + restart
	case effectInitOnly:
		return "It is used only when a cluster is created. A change has no effect on a running cluster."
	case effectImmutable:
		return "It can't be changed in a running cluster."
	default:
		return "A change takes effect at once, without a restart."
	}
}

// bounds is the valid range of a field. Errors lack the field's name and start with "must be".
type bounds interface {
	fmt.Stringer
	// validate rejects a value that is out of range.
	validate(v reflect.Value) error
	// validateStored rejects a value that 0.17 rejects too. It accepts more than validate does.
	validateStored(v reflect.Value) error
}

type durationRange struct {
	min, max     time.Duration
	zeroDisables bool // 0 is valid too, and means no limit
}

func (r durationRange) String() string {
	text := fmt.Sprintf("between %s and %dh", r.min, r.max/time.Hour)
	if r.zeroDisables {
		return "0 or " + text
	}
	return text
}

func (r durationRange) validate(v reflect.Value) error {
	d := durationOf(v)
	if d == 0 && r.zeroDisables {
		return nil
	}
	if d < r.min || d > r.max {
		return fmt.Errorf("must be %s, not %s", r, d)
	}
	return nil
}

func (r durationRange) validateStored(v reflect.Value) error {
	switch {
	case durationOf(v) >= 0:
		return nil
	case r.zeroDisables:
		return errors.New("must be positive, or 0 for no limit")
	default:
		return errors.New("must be positive")
	}
}

// durationOf returns the value of a Duration.
func durationOf(v reflect.Value) time.Duration { return time.Duration(v.Field(0).Int()) }

type integerRange struct{ min, max uint64 }

func (r integerRange) String() string { return fmt.Sprintf("from %d to %d", r.min, r.max) }

func (r integerRange) validate(v reflect.Value) error {
	if v.Uint() > r.max {
		return fmt.Errorf("must be at most %d, not %d", r.max, v.Uint())
	}
	return r.validateStored(v)
}

func (r integerRange) validateStored(v reflect.Value) error {
	if v.Uint() < r.min {
		return fmt.Errorf("must be at least %d", r.min)
	}
	return nil
}

// topLevelRows has the rows of specTable without those of nested fields. Row i describes field i
// of both Spec and Settings.
var topLevelRows = slices.DeleteFunc(slices.Clone(specTable), func(row specRow) bool {
	return strings.Contains(row.path, ".")
})

// fields iterates over the top-level rows, each with its field of the Spec or Settings that p
// points to.
func fields[T Spec | Settings](p *T) iter.Seq2[specRow, reflect.Value] {
	return func(yield func(specRow, reflect.Value) bool) {
		v := reflect.ValueOf(p).Elem()
		for i := range topLevelRows {
			if !yield(topLevelRows[i], v.Field(i)) {
				return
			}
		}
	}
}
