package event

import (
	"fmt"
	"iter"
	"slices"
	"strings"
)

// Event is one occurrence of an entry of the catalog.
type Event struct {
	Code Code

	// DB, Keeper and Proxy are the UIDs of the event's subject. Each may be empty.
	DB     string
	Keeper string
	Proxy  string

	// Why is the cause of this occurrence. It is only for people.
	Why string
	// Args are the values of the definition's Params, in the same order.
	Args []any
	// Remedy has actions that depend on the state of the cluster. They precede those of the catalog.
	Remedy []Action
	// Evidence is recorded in the history with a change of master. It is nil for other events.
	Evidence *Evidence
}

// Text returns the catalog's text with the event's arguments.
func (e Event) Text() string { return e.expand(e.Code.Text()) }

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
		actions = append(actions, Action{Do: e.expand(a.Do), Command: e.expand(a.Command), LastResort: a.LastResort})
	}
	return lastResortsLast(actions)
}

// Fields iterates over the names and values of the arguments that no template of the event uses.
func (e Event) Fields() iter.Seq2[string, any] {
	d := e.Code.Definition()
	return func(yield func(string, any) bool) {
		for i, name := range d.Params[:min(len(d.Params), len(e.Args))] {
			if !d.uses(name) && !yield(name, e.Args[i]) {
				return
			}
		}
	}
}

// Problem renders the event with its remedy.
func (e Event) Problem() Problem {
	return Problem{Severity: e.Code.Severity().forProblem(), Code: e.Code, Text: e.message(), Remedy: e.Actions()}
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
		pairs = append(pairs, placeholder(name), fmt.Sprint(e.Args[i]))
	}
	// Earlier pairs take precedence, so an argument overrides the subject of the same name.
	pairs = append(pairs, "{db}", e.DB, "{keeper}", e.Keeper, "{proxy}", e.Proxy)
	return strings.NewReplacer(pairs...).Replace(template)
}

func placeholder(name string) string { return "{" + name + "}" }

// templates returns all texts of d that may contain placeholders.
func (d Definition) templates() []string {
	templates := []string{d.Text, d.Detail, d.Message}
	for _, a := range d.Remedy {
		templates = append(templates, a.Do, a.Command)
	}
	return templates
}

// uses reports whether a template of d contains the parameter.
func (d Definition) uses(param string) bool {
	return slices.ContainsFunc(d.templates(), func(t string) bool { return strings.Contains(t, placeholder(param)) })
}
