package cluster

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"unicode"
)

// Settings returns the effective settings: defaults replace the fields that are unset or out of
// range (see Overrides). A nil s yields the defaults.
func (s *Spec) Settings() Settings {
	set := s.withDefaults()
	set.overrideInvalid()
	return set
}

// Overrides returns a message for each value of a stored spec that can't work, saying what applies
// instead. 0.17 accepts and stores such values.
func (s *Spec) Overrides() []string {
	set := s.withDefaults()
	messages := set.overrideInvalid()

	// Surplus slots are only reported, because any of them may be in use.
	if err := set.validateSlotCount(); err != nil {
		messages = append(messages, err.Error())
	}
	return messages
}

// withDefaults returns the fields of s, with defaults for those that are unset.
func (s *Spec) withDefaults() Settings {
	if s == nil {
		s = &Spec{}
	}

	var set Settings
	from, to := reflect.ValueOf(s).Elem(), reflect.ValueOf(&set).Elem()
	for i := range topLevelRows {
		switch value, defaultValue := from.Field(i), topLevelRows[i].defaultValue; {
		case defaultValue == nil:
			to.Field(i).Set(value)
		case value.IsNil():
			to.Field(i).Set(reflect.ValueOf(defaultValue))
		default:
			to.Field(i).Set(value.Elem())
		}
	}
	set.PGParameters = lowerCaseNames(set.PGParameters)
	return set
}

// overrideInvalid resets values that are out of range to their defaults, removes slots whose names
// are too long, and returns a message for each.
func (s *Settings) overrideInvalid() []string {
	var messages []string
	for row, value := range fields(s) {
		if row.bounds == nil {
			continue
		}
		if err := row.bounds.validate(value); err != nil {
			messages = append(messages, fmt.Sprintf("%s %v; using the default, %v", row.path, err, row.defaultValue))
			value.Set(reflect.ValueOf(row.defaultValue))
		}
	}

	slots := slices.Clone(s.AdditionalMasterReplicationSlots)
	s.AdditionalMasterReplicationSlots = slices.DeleteFunc(slots, func(name string) bool {
		err := validateSlotLength(name)
		if err != nil {
			messages = append(messages, fmt.Sprintf("%v; the slot is not created", err))
		}
		return err != nil
	})

	// Resetting only one of the two proxy settings may have put them in the wrong order.
	if len(messages) > 0 && s.ProxyCheckInterval.Duration >= s.ProxyTimeout.Duration {
		defaults := (&Spec{}).withDefaults()
		s.ProxyCheckInterval = defaults.ProxyCheckInterval
		s.ProxyTimeout = defaults.ProxyTimeout
	}
	return messages
}

// lowerCaseNames normalizes the names of parameters, which PostgreSQL compares without regard to
// case. Of two spellings the one that sorts last wins, as in the file that a keeper writes. It
// returns its argument if nothing changes.
func lowerCaseNames(parameters map[string]string) map[string]string {
	normalized := true
	for name := range parameters {
		normalized = normalized && name == strings.ToLower(name)
	}
	if normalized {
		return parameters
	}

	lower := make(map[string]string, len(parameters))
	for _, name := range SortedKeys(parameters) {
		lower[strings.ToLower(name)] = parameters[name]
	}
	return lower
}

// ApplyDelay returns the recovery_min_apply_delay of pgParameters, or "" if that delays nothing.
func (s Settings) ApplyDelay() string {
	// The value may have a unit, and is zero unless it has another digit than 0.
	delay := s.PGParameters["recovery_min_apply_delay"]
	switch {
	case !strings.ContainsAny(delay, "123456789"):
		return ""
	case !strings.ContainsFunc(delay, unicode.IsLetter):
		return delay + "ms"
	}
	return delay
}
