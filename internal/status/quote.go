package status

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"

	"stolon/internal/cluster"
)

var quotedIdentifier = regexp.MustCompile(`"(?:[^"]|"")*"`)

// printableSQL returns an equivalent statement that can be printed and pasted: an identifier with a character that is
// not printable gets Unicode escapes ("Identifiers and Key Words" in PostgreSQL's manual). The statement must have no
// string constants.
func printableSQL(statement string) string {
	return quotedIdentifier.ReplaceAllStringFunc(statement, withUnicodeEscapes)
}

// sqlString returns a string constant that can be printed and pasted.
func sqlString(text string) string {
	return withUnicodeEscapes("'" + strings.ReplaceAll(text, "'", "''") + "'")
}

// withUnicodeEscapes returns a quoted identifier or a string constant without characters that are not printable.
func withUnicodeEscapes(quoted string) string {
	if cluster.Printable(quoted) == quoted {
		return quoted
	}

	var escaped strings.Builder
	for _, r := range quoted {
		if r == '\\' || !unicode.IsPrint(r) {
			fmt.Fprintf(&escaped, `\+%06X`, r)
		} else {
			escaped.WriteRune(r)
		}
	}
	return "U&" + escaped.String()
}
