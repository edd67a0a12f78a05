package main

import (
	"cmp"
	"fmt"
	"html"
	"slices"
	"strings"
	"time"
)

// variant says how the cluster's configuration differs from the usual one, as a suffix of the fault's description.
func (s scenario) variant() string {
	suffix := s.proxies
	if !s.synchronous {
		suffix += ", asynchronous"
	}
	return suffix
}

// usage is the last suffix of the fault's description.
func (s scenario) usage() string {
	if s.inUse {
		return ", cluster in use"
	}
	return ""
}

func (s scenario) description() string { return faults[s.fault].description + s.variant() + s.usage() }

func (r result) isPatroni() bool { return strings.HasPrefix(systems[r.system].name, "patroni") }

// route says how the clients found the master.
func (r result) route() string {
	switch {
	case r.hostList:
		return "list of hosts"
	case r.isPatroni():
		return "HAProxy"
	default:
		return "proxy"
	}
}

// bestRoutes omits each result for which the same system has a lower median with another route.
func bestRoutes(results []result) []result {
	return slices.DeleteFunc(slices.Clone(results), func(r result) bool {
		return slices.ContainsFunc(results, func(other result) bool {
			isBetter := cmp.Or(cmp.Compare(other.median, r.median), compareRows(other, r)) < 0
			return other.scenario == r.scenario && other.system == r.system && isBetter
		})
	})
}

// footnotes returns the descriptions of the results' setups. If there are several, they are numbered, and marks has
// the number to append to a result of each setup.
func footnotes(results []result) (notes []string, marks map[string]string) {
	marks = map[string]string{}
	for _, r := range results {
		if marks[r.setup] == "" {
			mark := fmt.Sprintf("[%d]", len(notes)+1)
			marks[r.setup] = " " + mark
			notes = append(notes, mark+" "+r.setup)
		}
	}
	if len(notes) == 1 {
		return []string{results[0].setup}, nil
	}
	return notes, marks
}

func seconds(d time.Duration) string {
	if d < time.Second {
		return fmt.Sprintf("%.2f", d.Seconds())
	}
	return fmt.Sprintf("%.1f", d.Seconds())
}

// byScenario groups the results, in the order of their first occurrence.
func byScenario(results []result) [][]result {
	var groups [][]result
	for _, r := range results {
		i := slices.IndexFunc(groups, func(group []result) bool { return group[0].scenario == r.scenario })
		if i < 0 {
			groups = append(groups, []result{r})
		} else {
			groups[i] = append(groups[i], r)
		}
	}
	return groups
}

// table returns all results in Markdown, followed by their setups.
func table(results []result) string {
	notes, marks := footnotes(results)
	var b strings.Builder
	b.WriteString("| fault | system | clients use | median (s) | maximum (s) | runs |\n|---|---|---|---|---|---|\n")
	for _, group := range byScenario(results) {
		fault := group[0].description()
		for _, r := range group {
			median := seconds(r.median)
			if r.storeElection > 0 {
				median += " (" + seconds(r.storeElection) + ")"
			}
			fmt.Fprintf(&b, "| %s | %s | %s | %s | %s | %s |\n",
				fault, systems[r.system].description, r.route(), median, seconds(r.maximum), r.runs+marks[r.setup])
			fault = ""
		}
	}
	return b.String() + "\n" + strings.Join(notes, "\n\n") + "\n"
}

// The dimensions of the chart, in pixels.
const (
	chartWidth = 880
	margin     = 20
	barStart   = 220
	longestBar = 400
	barHeight  = 16
	lineHeight = 24
)

// chartRange is the time that the longest bar represents. A pause that lasts as long as its fault is truncated, so
// that the other bars remain readable.
const chartRange = 45 * time.Second

// chart returns an SVG bar chart, on a linear scale, of the scenarios in which Patroni was measured too. Each system
// has one bar, for its better route. A cluster in use follows the empty one with the same fault, and is shaded.
func chart(results []result) string {
	groups := slices.DeleteFunc(byScenario(bestRoutes(results)), func(group []result) bool {
		return !slices.ContainsFunc(group, result.isPatroni)
	})
	notes, marks := footnotes(slices.Concat(groups...))
	length := func(d time.Duration) int { return int(longestBar * min(d, chartRange) / chartRange) }

	var b strings.Builder
	y := margin + barHeight
	text := func(x int, attributes, content string) {
		fmt.Fprintf(&b, "  <text x=\"%d\" y=\"%d\"%s>%s</text>\n", x, y, attributes, html.EscapeString(content))
	}
	bar := func(d time.Duration, attributes string) {
		fmt.Fprintf(&b, "  <rect x=\"%d\" y=\"%d\" width=\"%d\" height=\"%d\"%s/>\n",
			barStart, y-barHeight+3, max(1, length(d)), barHeight, attributes)
	}

	title := fmt.Sprintf("Time without a commit: median (dark) and maximum (light); bars are truncated at %.0f s",
		chartRange.Seconds())
	text(margin, ` font-size="17" font-weight="bold"`, title)
	for _, group := range groups {
		y += lineHeight * 3 / 2
		if group[0].inUse {
			fmt.Fprintf(&b, "  <rect x=\"%d\" y=\"%d\" width=\"%d\" height=\"%d\" fill=\"#fef3c7\"/>\n",
				margin/2, y-margin, chartWidth-margin, len(group)*lineHeight+margin*3/2)
		}
		text(margin, ` font-weight="bold"`, group[0].description())
		for _, r := range group {
			y += lineHeight
			fill := ` fill="#15803d"`
			if r.isPatroni() {
				fill = ` fill="#475569"`
			}
			label := fmt.Sprintf("%s s (%s, n = %s)%s", seconds(r.median), r.route(), r.runs, marks[r.setup])
			if r.maximum > chartRange {
				label = "… " + label
			}

			text(margin, "", systems[r.system].description)
			bar(r.maximum, fill+` opacity="0.3"`)
			bar(r.median, fill)
			text(barStart+length(r.maximum)+margin/2, "", label)
		}
	}

	y += lineHeight / 2
	database := "The database is almost empty."
	if slices.ContainsFunc(groups, func(group []result) bool { return group[0].inUse }) {
		notes = append(notes,
			"A cluster in use (shaded) runs pgbench at scale 40, and has 60 databases and 300 idle sessions.")
		database = "Unless it is in use, the database is almost empty."
	}
	notes = append(notes,
		"Replication is synchronous. "+database,
		"The manager is the keeper or Patroni, and nothing restarts it. Patroni's bars are for its faster kind of client.")
	for _, note := range notes {
		y += lineHeight
		text(margin, ` font-size="13"`, note)
	}

	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %[1]d %[2]d" role="img"
  font-family="Helvetica, Arial, sans-serif" font-size="15">
  <!-- Generated by "go run ./tests/bench/chart". -->
  <title>Time without a commit, for stolon and Patroni</title>
  <rect width="%[1]d" height="%[2]d" fill="#ffffff"/>
%[3]s</svg>
`, chartWidth, y+margin, b.String())
}
