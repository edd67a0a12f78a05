package conf

import (
	"maps"
	"slices"
	"strings"
)

// File returns the text of a single configuration file: the sorted parameters, followed by the sorted recovery
// settings, which override parameters of the same name.
func File(c Config) string {
	params, recovery := c.Parameters, map[string]string{}
	if c.Recovery != nil {
		recovery = c.Recovery.Parameters()
	}
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(params)) {
		if _, ok := recovery[name]; !ok {
			b.WriteString(line(name, params[name]))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(recovery)) {
		b.WriteString(line(name, recovery[name]))
	}
	return b.String()
}

// HBAFile returns the text of pg_hba.conf.
func HBAFile(c Config) string { return joinLines(c.HBA) }

func joinLines(lines []string) string {
	var b strings.Builder
	for _, l := range lines {
		b.WriteString(l + "\n")
	}
	return b.String()
}

func line(name, value string) string { return name + " = '" + fileEscaper.Replace(value) + "'\n" }

// fileEscaper escapes a value for a configuration file, which supports backslash escapes but no
// multi-line strings (DeescapeQuotedString in guc-file.l).
var fileEscaper = strings.NewReplacer(
	`\`, `\\`, `'`, `''`, "\n", `\n`, "\r", `\r`, "\t", `\t`, "\f", `\f`, "\b", `\b`,
)

var fileUnescaper = strings.NewReplacer(
	`\\`, `\`, `''`, `'`, `\n`, "\n", `\r`, "\r", `\t`, "\t", `\f`, "\f", `\b`, "\b",
)

// Parse returns the parameters in a text that File or MainFile has returned, including those of its InstanceFile.
func Parse(text string) map[string]string {
	parameters := map[string]string{}
	for l := range strings.Lines(text) {
		if name, quoted, found := strings.Cut(strings.TrimPrefix(l, instancePrefix), " = '"); found {
			parameters[name] = fileUnescaper.Replace(strings.TrimSuffix(quoted, "'\n"))
		}
	}
	return parameters
}

// Lookup returns the value of a parameter in a text, as Parse does.
func Lookup(text, name string) (value string, ok bool) {
	value, ok = Parse(text)[name]
	return value, ok
}
