package status

import (
	"strings"
	"unicode/utf8"

	"stolon/internal/cluster"
	"stolon/internal/event"
)

// Style describes the terminal.
type Style struct {
	Width int  // in columns
	Color bool // colors only repeat what the words say
}

var ansiColors = map[Health]string{
	Good:     "\x1b[32m",
	Degraded: "\x1b[33m",
	Bad:      "\x1b[31m",
}

const ansiReset = "\x1b[0m"

// colorize returns the text in the color of health, which may be "" for none.
func (s Style) colorize(health Health, text string) string {
	if !s.Color || health == "" {
		return text
	}
	return ansiColors[health] + text + ansiReset
}

// Paragraph wraps the text at the style's width, and indents every line.
func Paragraph(text string, s Style, indent string) string {
	return wrap(indent+text, s.Width, indent) + "\n"
}

// lines escapes and wraps the text, and indents every line but the first.
func (s Style) lines(text, indent string) string {
	return wrap(cluster.Printable(text), s.Width, indent) + "\n"
}

// wrap breaks text into lines of at most width columns, and indents every line but the first, which
// keeps its leading spaces. A word that is longer than a line stays whole.
func wrap(text string, width int, indent string) string {
	var b strings.Builder
	column := len(text) - len(strings.TrimLeft(text, " "))
	b.WriteString(text[:column])

	for i, word := range strings.Fields(text) {
		length := utf8.RuneCountInString(word)
		switch {
		case i == 0:
		case column+1+length > width:
			b.WriteString("\n" + indent)
			column = len(indent)
		default:
			b.WriteString(" ")
			column++
		}
		b.WriteString(word)
		column += length
	}
	return b.String()
}

// problemItem returns the problem and its remedy as an item of a list.
func problemItem(p event.Problem, s Style) string {
	item := s.lines("- "+Sentence(p.Text), "  ")
	for _, action := range p.Remedy {
		item += actionLines(action, s)
	}
	return item
}

// actionLines formats one action of a remedy. A command is never wrapped, so that the operator can copy it.
func actionLines(a event.Action, s Style) string {
	if a.LastResort {
		a.LastResort = false
		text := "  " + s.colorize(Bad, event.LastResortWarning) + "\n"
		s.Width -= 2
		for line := range strings.Lines(actionLines(a, s)) {
			text += "  " + line
		}
		return text
	}
	if a.Command == "" {
		return s.lines("  "+Sentence(a.Do), "  ")
	}

	command := cluster.Printable(a.Command)
	if line := "  To " + cluster.Printable(a.Do) + ": " + command; utf8.RuneCountInString(line) <= s.Width {
		return line + "\n"
	}
	return s.lines("  To "+a.Do+":", "  ") + "    " + command + "\n"
}
