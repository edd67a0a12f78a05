package status

import (
	"cmp"
	"strings"
	"unicode/utf8"

	"stolon/internal/cluster"
)

// columnGap is the number of spaces between two columns.
const columnGap = 2

// column describes how to display one property of a T.
type column[T any] struct {
	title      string
	alignRight bool
	value      func(T) string
	health     func(T) Health // for the color; may be nil
}

// renderTable returns a table with one row per item. Columns that don't fit follow in another table,
// which repeats the first column.
func renderTable[T any](columns []column[T], items []T, s Style) string {
	if len(items) == 0 {
		return "No " + strings.ToLower(columns[0].title) + " is known.\n"
	}

	var tables []string
	key := layOut(columns[0], items)
	current := []laidOutColumn{key}
	width := key.width
	for _, c := range columns[1:] {
		next := layOut(c, items)
		if len(current) > 1 && width+columnGap+next.width > s.Width {
			tables = append(tables, renderColumns(current, s))
			current = []laidOutColumn{key}
			width = key.width
		}
		current = append(current, next)
		width += columnGap + next.width
	}
	return strings.Join(append(tables, renderColumns(current, s)), "\n")
}

// laidOutColumn is a column with its cells, of which the first is the title.
type laidOutColumn struct {
	cells      []cell
	width      int
	alignRight bool
}

type cell struct {
	text   string
	health Health
}

func layOut[T any](c column[T], items []T) laidOutColumn {
	out := laidOutColumn{cells: []cell{{text: c.title}}, width: len(c.title), alignRight: c.alignRight}
	for _, item := range items {
		next := cell{text: cmp.Or(cluster.Printable(c.value(item)), "-")}
		if c.health != nil {
			next.health = c.health(item)
		}
		out.cells = append(out.cells, next)
		out.width = max(out.width, utf8.RuneCountInString(next.text))
	}
	return out
}

func renderColumns(columns []laidOutColumn, s Style) string {
	var b strings.Builder
	for row := range columns[0].cells {
		var texts []string
		for i, c := range columns {
			text := s.colorize(c.cells[row].health, c.cells[row].text)
			padding := strings.Repeat(" ", c.width-utf8.RuneCountInString(c.cells[row].text))
			switch {
			case c.alignRight:
				text = padding + text
			case i < len(columns)-1:
				text += padding
			}
			texts = append(texts, text)
		}
		b.WriteString(strings.Join(texts, strings.Repeat(" ", columnGap)) + "\n")
	}
	return b.String()
}
