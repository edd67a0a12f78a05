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
	return quotedIdentifier.ReplaceAllStringFunc(statement, func(identifier string) string {
		if cluster.Printable(identifier) == identifier {
			return identifier
		}

		var escaped strings.Builder
		for _, r := range identifier {
			if r == '\\' || !unicode.IsPrint(r) {
				fmt.Fprintf(&escaped, `\+%06X`, r)
			} else {
				escaped.WriteRune(r)
			}
		}
		return "U&" + escaped.String()
	})
}
