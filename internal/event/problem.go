package event

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Problem is a condition that an operator should know about or fix. Processes publish problems with
// their text and remedy, so that a reader can display a code that its own catalog lacks.
type Problem struct {
	Severity Severity `json:"severity,omitempty"`
	Code     Code     `json:"code"`
	Text     string   `json:"text"`
	Remedy   []Action `json:"remedy,omitempty"`
	// Setting names the value of the cluster spec that is at fault, such as pgHBA or pgParameters.work_mem, or is "".
	Setting string `json:"setting,omitempty"`
}

// Action is one way to resolve a problem.
type Action struct {
	// Do is the purpose of Command, such as "replace it now". Without a command, it is the instruction.
	Do      string `json:"description"`
	Command string `json:"command,omitempty"`
	// LastResort marks an action that may give up data or durability. It follows all others in a remedy.
	LastResort bool `json:"lastResort,omitempty"`
}

// LastResortWarning precedes an action that is a last resort.
const LastResortWarning = "As a last resort, which may lose data:"

// CheckRemedy returns an error if the first advice can lose data, or if a command that replaces the cluster data is not
// marked as a last resort. An operator in a hurry pastes the first command. The tests apply it to every remedy.
func CheckRemedy(remedy []Action) error {
	for i, a := range remedy {
		replaces := a.Command == RestoreCommand || strings.HasPrefix(a.Command, "stolonctl init")
		if replaces && !a.LastResort {
			return fmt.Errorf("the advice %q is not marked as a last resort", a)
		}
		if i == 0 && a.LastResort {
			return fmt.Errorf("the first advice is %q", a)
		}
	}
	return nil
}

// lastResortsLast sorts the actions in place so that the last resorts come last, and returns the slice.
func lastResortsLast(actions []Action) []Action {
	slices.SortStableFunc(actions, func(a, b Action) int {
		switch {
		case a.LastResort == b.LastResort:
			return 0
		case a.LastResort:
			return 1
		}
		return -1
	})
	return actions
}

// NewProblem returns a problem whose text describes the case at hand, instead of the catalog's general
// text. Its remedy consists of the given actions, followed by those of the catalog.
func NewProblem(code Code, text string, remedy ...Action) Problem {
	p := code.Problem().With(remedy...)
	p.Text = text
	return p
}

// Problem returns the problem with the catalog's text and remedy. args are the values of its Params.
func (c Code) Problem(args ...any) Problem { return Event{Code: c, Args: args}.Problem() }

// With returns the problem with the actions at the start of its remedy, or at its end if they are last resorts.
func (p Problem) With(actions ...Action) Problem {
	p.Remedy = lastResortsLast(slices.Concat(actions, p.Remedy))
	return p
}

// Problems returns the events whose class is ClassProblem, as problems.
func Problems(events []Event) []Problem {
	var problems []Problem
	for _, e := range events {
		if e.Code.IsProblem() {
			problems = append(problems, e.Problem())
		}
	}
	return problems
}

// Contains reports whether one of the problems has the code.
func Contains(problems []Problem, code Code) bool {
	return slices.ContainsFunc(problems, func(p Problem) bool { return p.Code == code })
}

// Equal reports whether p and other are the same in every field.
func (p Problem) Equal(other Problem) bool {
	sameKind := p.Severity == other.Severity && p.Code == other.Code && p.Setting == other.Setting
	return sameKind && p.Text == other.Text && slices.Equal(p.Remedy, other.Remedy)
}

// String returns the text and the remedy in one line.
func (p Problem) String() string { return WithRemedy(p.Text, p.Remedy) }

// String returns the action as a sentence. The sentence has no full stop, which an operator would copy with the
// command.
func (a Action) String() string {
	if a.LastResort {
		a.LastResort = false
		return LastResortWarning + " " + a.String()
	}
	if a.Command != "" {
		return "To " + a.Do + ": " + a.Command
	}
	if a.Do == "" {
		return ""
	}
	first, size := utf8.DecodeRuneInString(a.Do)
	return string(unicode.ToUpper(first)) + strings.TrimSuffix(a.Do[size:], ".")
}

// WithRemedy returns the text followed by a sentence for each action.
func WithRemedy(text string, remedy []Action) string {
	for _, a := range remedy {
		text = appendSentence(text, a.String())
	}
	return text
}

func appendSentence(text, sentence string) string {
	switch {
	case text == "":
		return sentence
	case strings.HasSuffix(text, "."), strings.HasSuffix(text, "?"):
		return text + " " + sentence
	}
	return text + ". " + sentence
}
