package report

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"stolon/internal/cluster"
)

// Style says how text for people looks.
type Style struct {
	Width  int  // columns of a line; columns that don't fit follow in another table
	Colour bool // colours only repeat what the words say
}

// tone is the meaning of a colour.
type tone int

const (
	plain tone = iota
	good
	doubtful
	bad
)

func (s Style) paint(t tone, text string) string {
	if !s.Colour || t == plain {
		return text
	}
	return map[tone]string{good: "\x1b[32m", doubtful: "\x1b[33m", bad: "\x1b[31m"}[t] + text + "\x1b[0m"
}

// Text returns the report for a terminal, a pager or an e-mail.
func (rep Report) Text(s Style) string {
	var b strings.Builder
	t := map[Condition]tone{Healthy: good, Impaired: doubtful, Interrupted: doubtful, Down: bad}[rep.Condition]
	head := fmt.Sprintf("Cluster %s: %s. %s", cluster.Printable(rep.Cluster), rep.Condition, cluster.Printable(rep.Summary))
	b.WriteString(strings.Replace(wrap(head, s.Width, ""), string(rep.Condition), s.paint(t, string(rep.Condition)), 1) + "\n\n")
	b.WriteString(rep.keeperTable().render(s))
	for _, note := range rep.notes() {
		b.WriteString(wrap(cluster.Printable(note), s.Width, "  ") + "\n")
	}
	b.WriteString("\n" + rep.sentinelTable().render(s) + "\n" + rep.proxyTable().render(s))
	b.WriteString("\n" + wrap(cluster.Printable(rep.Failover.Text), s.Width, "") + "\n\n")
	if len(rep.Problems) == 0 {
		b.WriteString("No problems.\n")
		return b.String()
	}
	b.WriteString(s.paint(bad, "Problems:") + "\n")
	for _, p := range rep.Problems {
		b.WriteString(ListItem(p, s))
	}
	return b.String()
}

// ListItem returns the problem and its next steps as an item of a list.
func ListItem(p Problem, s Style) string {
	var b strings.Builder
	b.WriteString(wrap("- "+cluster.Printable(sentence(p.Text)), s.Width, "  ") + "\n")
	for _, step := range p.Remedy {
		b.WriteString(stepLines(step, s))
	}
	return b.String()
}

// lines keeps a command on one line, so that it can be copied.
func stepLines(step Step, s Style) string {
	do, command := cluster.Printable(step.Do), cluster.Printable(step.Command)
	if line := "  To " + do + ": " + command; command != "" && utf8.RuneCountInString(line) <= s.Width {
		return line + "\n"
	}
	if command == "" {
		return wrap("  "+sentence(do), s.Width, "  ") + "\n"
	}
	return wrap("  To "+do+":", s.Width, "  ") + "\n    " + command + "\n"
}

// notes returns what cells have no room for, such as the meaning of the star after a version, or
// a detail that no problem contains.
func (rep Report) notes() []string {
	var out []string
	if d := time.Duration(rep.ClockOffset); d != 0 {
		out = append(out, fmt.Sprintf("This machine's clock is about %s %s the cluster's. All times shown are corrected for that.", Ago(d.Abs()), map[bool]string{true: "ahead of", false: "behind"}[d > 0]))
	}
	if rep.Scheduled != nil {
		out = append(out, rep.Scheduled.note(rep.Time))
	}
	if slices.ContainsFunc(rep.Keepers, func(k Keeper) bool { return k.RestartPending }) {
		out = append(out, "* This PostgreSQL must be restarted to apply a changed parameter.")
	}
	for _, k := range rep.Keepers {
		if k.Detail != "" && !k.detailTold && !k.measured() {
			out = append(out, fmt.Sprintf("%s, %s: %s", k.UID, k.State, sentence(k.Detail)))
		}
	}
	return out
}

// measured reports whether Detail is a size or a percentage, which the table shows after the
// state.
func (k Keeper) measured() bool {
	return k.State == CatchingUp || k.State == Replaying || k.State == Copying && strings.HasSuffix(k.Detail, "%")
}

func (rep Report) keeperTable() table {
	t := table{head: []string{"KEEPER", "ROLE", "STATE", "TL", "LAG", "REPLAY", "SEEN", "PG", "ADDRESS"}, right: []int{3, 4, 5}}
	// These columns are shown only if the cluster uses them.
	zones := slices.ContainsFunc(rep.Keepers, func(k Keeper) bool { return k.Zone != "" })
	if zones {
		t.head = append(t.head, "ZONE")
	}
	priorities := slices.ContainsFunc(rep.Keepers, func(k Keeper) bool { return k.Priority != cluster.DefaultPriority })
	if priorities {
		t.right, t.head = append(t.right, len(t.head)), append(t.head, "PRIORITY")
	}
	for _, k := range rep.Keepers {
		role := string(k.Role)
		if k.Sync != "" {
			role = string(k.Sync) + " " + role
		}
		state, tone := string(k.State), good
		switch {
		case k.measured():
			state, tone = state+" "+k.Detail, doubtful
		case k.State == Restoring && time.Duration(deref(k.Since)) >= time.Minute:
			state, tone = state+" "+Ago(time.Duration(*k.Since)), doubtful
		case k.State == KeeperSilence && k.LastSeen != nil:
			state, tone = state+" "+Ago(time.Duration(*k.LastSeen)), bad
		case k.Gone(), k.lacksPostgres(), k.State == Parked:
			tone = bad
		case !k.serves():
			tone = doubtful
		}
		pg := k.PostgreSQL
		if k.RestartPending {
			pg += "*"
		}
		cells := []string{k.UID, role, state, number(k.Timeline), lag(k.ReceiveLag, k.ReceiveDelay), lag(k.ReplayLag, k.ReplayDelay), seen(k.LastSeen), pg, strings.TrimSuffix(k.Address, ":5432")}
		if zones {
			cells = append(cells, k.Zone)
		}
		if priorities {
			cells = append(cells, fmt.Sprint(k.Priority))
		}
		t.add(tone, cells...)
	}
	return t
}

func (rep Report) sentinelTable() table {
	t := table{head: []string{"SENTINEL", "STATE", "SEEN"}}
	for _, s := range rep.Sentinels {
		t.add(processTone(s.State), s.UID, string(s.State), seen(s.LastSeen))
	}
	return t
}

func (rep Report) proxyTable() table {
	t := table{head: []string{"PROXY", "STATE", "CLIENTS", "WAITING", "SEEN", "GENERATION"}, right: []int{2, 3, 5}}
	for _, p := range rep.Proxies {
		t.add(processTone(p.State), p.UID, string(p.State), fmt.Sprint(p.Clients), fmt.Sprint(p.Waiting), seen(p.LastSeen), fmt.Sprint(p.Generation))
	}
	return t
}

func processTone(s ProcessState) tone {
	switch s {
	case Leading, StandingBy, Forwarding:
		return good
	case SilentState, Gone, Unreachable:
		return bad
	}
	return doubtful
}

func number(n uint64) string {
	if n == 0 {
		return "-"
	}
	return fmt.Sprint(n)
}

func size(n *uint64) string {
	if n == nil {
		return "-"
	}
	return Bytes(*n)
}

// lag returns the bytes, followed by the delay if that is a second or more.
func lag(bytes *uint64, delay *Seconds) string {
	text := size(bytes)
	if d := time.Duration(deref(delay)); bytes != nil && d >= time.Second {
		text += " " + Ago(d)
	}
	return text
}

func seen(s *Seconds) string {
	if s == nil {
		return "-"
	}
	return Ago(time.Duration(*s))
}

// table has rows of cells. Each row has a tone, in which the cell of the column STATE is shown.
type table struct {
	head  []string
	right []int // indexes of right-aligned columns
	rows  [][]string
	tones []tone
}

func (t *table) add(tone tone, cells ...string) {
	for i, c := range cells {
		if c = cluster.Printable(c); c == "" {
			c = "-"
		}
		cells[i] = c
	}
	t.rows, t.tones = append(t.rows, cells), append(t.tones, tone)
}

const gap = 2

// render returns the table as text. Columns that don't fit follow in another table, which starts
// with the first column again.
func (t table) render(s Style) string {
	if len(t.rows) == 0 {
		return "No " + strings.ToLower(t.head[0]) + " is known.\n"
	}
	widths := make([]int, len(t.head))
	for i, h := range t.head {
		widths[i] = utf8.RuneCountInString(h)
		for _, row := range t.rows {
			widths[i] = max(widths[i], utf8.RuneCountInString(row[i]))
		}
	}
	var b strings.Builder
	for from := 1; from < len(t.head); {
		to, width := from, widths[0]
		for to < len(t.head) && (to == from || width+gap+widths[to] <= s.Width) {
			width += gap + widths[to]
			to++
		}
		if from > 1 {
			b.WriteString("\n")
		}
		columns := []int{0}
		for i := from; i < to; i++ {
			columns = append(columns, i)
		}
		b.WriteString(t.line(s, plain, t.head, widths, columns))
		for n, row := range t.rows {
			b.WriteString(t.line(s, t.tones[n], row, widths, columns))
		}
		from = to
	}
	return b.String()
}

func (t table) line(s Style, tone tone, cells []string, widths, columns []int) string {
	var b strings.Builder
	for n, i := range columns {
		pad := strings.Repeat(" ", widths[i]-utf8.RuneCountInString(cells[i]))
		cell := cells[i]
		if t.head[i] == "STATE" {
			cell = s.paint(tone, cell)
		}
		switch {
		case slices.Contains(t.right, i):
			cell = pad + cell
		case n < len(columns)-1:
			cell += pad
		}
		if n > 0 {
			b.WriteString(strings.Repeat(" ", gap))
		}
		b.WriteString(cell)
	}
	return b.String() + "\n"
}

// wrap breaks text into lines of at most width columns, and indents each line except the first. A
// word that is longer than a line, such as a command's argument, stays whole.
func wrap(text string, width int, indent string) string {
	var b strings.Builder
	length := 0
	lead := text[:len(text)-len(strings.TrimLeft(text, " "))]
	b.WriteString(lead)
	length = len(lead)
	for i, word := range strings.Fields(text) {
		n := utf8.RuneCountInString(word)
		switch {
		case i == 0:
		case length+1+n > width:
			b.WriteString("\n" + indent)
			length = len(indent)
		default:
			b.WriteString(" ")
			length++
		}
		b.WriteString(word)
		length += n
	}
	return b.String()
}

// Paragraph returns text in lines of the style's width, all of them indented.
func Paragraph(text string, s Style, indent string) string {
	return wrap(indent+text, s.Width, indent) + "\n"
}
