package event

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Event is one occurrence of an entry of the catalog, or a log line that a pure package returns.
type Event struct {
	// Code is "" if the event is only logged. Such an event has a Level and a constant Message instead.
	Code    Code
	Level   Severity
	Message string

	// DB, Keeper and Proxy are the UIDs of the event's subject. Each may be empty.
	DB     string
	Keeper string
	Proxy  string

	// Why is the cause of this occurrence. It is text for people, on which no program may depend.
	Why string
	// Args are the values of the definition's Params, in the same order.
	Args []any
	// Remedy has actions that depend on the state of the cluster. They precede those of the catalog.
	Remedy []Action
	// Evidence is recorded in the history with a change of master. It is nil for other events.
	Evidence *Evidence
}

// Text says what happened, without the subject or the cause.
func (e Event) Text() string { return cmp.Or(e.Message, e.Code.Text()) }

// Severity returns the severity of the event's code, or its Level.
func (e Event) Severity() Severity {
	if e.Code == "" {
		return e.Level
	}
	return e.Code.Definition().Severity
}

// LogLines returns the messages to log. There is at least one.
func (e Event) LogLines() []string {
	if lines := e.Code.Definition().LegacyLog; len(lines) > 0 {
		return slices.Clone(lines)
	}
	return []string{e.Text()}
}

// Explanation returns Why followed by the catalog's Detail. It may be empty.
func (e Event) Explanation() string {
	detail := e.expand(e.Code.Definition().Detail)
	if e.Why == "" || detail == "" {
		return e.Why + detail
	}
	return appendSentence(e.Why, detail)
}

// Actions returns what an operator can do about the event.
func (e Event) Actions() []Action {
	actions := slices.Clone(e.Remedy)
	for _, a := range e.Code.Definition().Remedy {
		if a.Command == adoptCommand && e.Keeper == "" { // no command is better than one that names the wrong data
			continue
		}
		actions = append(actions, Action{Do: e.expand(a.Do), Command: e.expand(a.Command), LastResort: a.LastResort})
	}
	return lastResortsLast(actions)
}

// Problem renders the event with its remedy.
func (e Event) Problem() Problem {
	return Problem{Severity: e.Severity().forProblem(), Code: e.Code, Text: e.message(), Remedy: e.Actions()}
}

// message returns the catalog's Message, or else "text (subject): explanation".
func (e Event) message() string {
	if message := e.Code.Definition().Message; message != "" {
		return e.expand(message)
	}

	text := e.Text()
	for _, subject := range []string{e.Keeper, e.Proxy} {
		if subject != "" {
			text += " (" + subject + ")"
		}
	}
	if explanation := e.Explanation(); explanation != "" {
		text += ": " + explanation
	}
	return text
}

// expand replaces the placeholders in a template. Values are not expanded again.
func (e Event) expand(template string) string {
	if !strings.Contains(template, "{") {
		return template
	}

	var pairs []string
	params := e.Code.Definition().Params
	for i, name := range params[:min(len(params), len(e.Args))] {
		pairs = append(pairs, "{"+name+"}", fmt.Sprint(e.Args[i]))
	}
	// Earlier pairs take precedence, so an argument overrides the subject of the same name.
	pairs = append(pairs, "{db}", e.DB, "{keeper}", e.Keeper, "{proxy}", e.Proxy)
	return strings.NewReplacer(pairs...).Replace(template)
}
