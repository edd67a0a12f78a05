// Package event is the catalog of the problems and history entries that stolon reports. Each has a stable
// Code. Programs, including stolon itself, act on codes and never on text, so any text can be reworded here.
// What is only logged has no code.
//
// Start with Definition, then read Event and Problem. To add an event, add a Definition to the catalog_*.go file of the
// component that produces the event, and run "go test ./internal/event -update". That command generates the constants
// in codes.go and the page doc/reference/events.md from the catalog.
package event

import "slices"

// Code identifies an event or a problem. A code never changes once it is released.
type Code string

// Class says where an event is reported.
type Class string

// The classes of events.
const (
	// ClassHistory is a change to the cluster. It is recorded in the history.
	ClassHistory Class = "history"
	// ClassProblem is a condition that needs an operator. "stolonctl status" lists it while it lasts.
	ClassProblem Class = "problem"
)

// Definition is an entry of the catalog.
//
// Detail, Message and Remedy are templates. They may contain {keeper}, {db} and {proxy} for the
// subject of the event, and {name} for each name in Params.
type Definition struct {
	// Name is the name of the constant for Code in codes.go.
	Name     string
	Code     Code
	Class    Class
	Severity Severity
	// Fences is true if the proxies disconnect all clients because of the event.
	Fences bool

	// Text says what happened. It is also the log message, so it must not contain placeholders.
	Text string
	// Detail is the part of the explanation that is the same for every occurrence.
	Detail string
	// Message is the text of a Problem. If Message is empty, that text consists of Text and Event.Explanation.
	Message string
	// Params names the elements of Event.Args.
	Params []string
	// Remedy lists what an operator can do. Actions that can lose data are last resorts, and never come first.
	Remedy []Action
	// LegacyLog has the lines that 0.17 logs for the event, if they differ from Text. They are logged
	// instead of Text, because scripts match them (doc/reference/compat.md).
	LegacyLog []string
}

// adoptCommand creates a cluster from the data of a keeper, and keeps the rest of the cluster spec.
const adoptCommand = `stolonctl init --patch '{"initMode":"existing","existingConfig":{"keeperUID":"{keeper}"}}'`

// RestoreCommand replaces the cluster data with a copy that "stolonctl clusterdata read" has printed.
const RestoreCommand = "stolonctl clusterdata write --yes --file COPY.json"

// CheckStoreAdvice is the first advice if the store and the data disagree.
const CheckStoreAdvice = "check that the keepers use the right store and --cluster-name, and that all of them run"

// InitWithSpecCommand creates a cluster with a spec that the operator has written.
const InitWithSpecCommand = "stolonctl init --file SPEC.json"

// AdoptCommand returns the command that creates a cluster from the data of the keeper.
func AdoptCommand(keeperUID string) string {
	return Event{Keeper: keeperUID}.expand(adoptCommand)
}

// ForceFailover returns the action that replaces the master by a standby that would give wrong results. repair says
// what must follow.
func ForceFailover(master, successor, repair string) Action {
	return Action{
		Do:         "make " + successor + " the master nevertheless (afterwards, " + repair + " before clients write)",
		Command:    "stolonctl failkeeper --force " + master,
		LastResort: true,
	}
}

var definitions = indexByCode(Catalog())

// Catalog returns all definitions. The caller must not modify the slices in them.
func Catalog() []Definition {
	return slices.Concat(sentinelEvents, keeperEvents, operatorEvents, upgradeEvents, statusProblems, doctorProblems)
}

func indexByCode(all []Definition) map[Code]Definition {
	index := make(map[Code]Definition, len(all))
	for _, d := range all {
		index[d.Code] = d
	}
	return index
}

// Definition returns the catalog entry of c. For an unknown code, which a later version may have
// published, it returns a warning whose text is the code.
func (c Code) Definition() Definition {
	if d, ok := definitions[c]; ok {
		return d
	}
	return Definition{Code: c, Severity: Warning, Text: string(c)}
}

// Text returns the text of c.
func (c Code) Text() string { return c.Definition().Text }

// IsHistory reports whether events with this code are recorded in the history.
func (c Code) IsHistory() bool { return c.Definition().Class == ClassHistory }

// IsProblem reports whether events with this code are problems.
func (c Code) IsProblem() bool { return c.Definition().Class == ClassProblem }

// Fences reports whether the proxies disconnect all clients because of an event with this code.
func (c Code) Fences() bool { return c.Definition().Fences }
