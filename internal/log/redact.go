package log

import (
	"bytes"
	"cmp"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"stolon/internal/cluster"
)

// Redactor removes secrets from data that leaves the cluster. It remembers each secret that JSON has found, and removes
// that secret from all later texts too, such as an error that quotes a command. So call JSON for the store's values
// before you call Text.
type Redactor struct {
	secrets []string // sorted by longestFirst
	// KeepSingleWords keeps values of a single word, such as UIDs and addresses, unless their names or their form
	// suggest a secret. References between values then stay intact.
	KeepSingleWords bool
}

// Placeholder replaces a secret.
const Placeholder = "***"

// secretNames matches names of fields and parameters whose values may contain a secret. Users'
// commands, such as archive_command, may have passwords as arguments. The commands that stolon
// suggests are in fields with the name command.
var secretNames = regexp.MustCompile(`(?i).command|conninfo|passw|secret|token|passphrase|credential`)

// secretPatterns match secrets in texts: assignments, options, HTTP headers and URLs. Log lines have
// backslashes before quotes.
var secretPatterns = []struct {
	pattern     *regexp.Regexp
	replacement string
}{
	{
		regexp.MustCompile(`(?i)((?:passw|secret|token|passphrase|apikey|api_key|access_key)[a-z0-9_-]*` +
			`\\*["']?\s*[=:]\s*)(\\*"[^"]*"|'[^']*'|[^\s,;]+)`),
		"${1}" + Placeholder,
	},
	{
		regexp.MustCompile(`(?i)((?:--[a-z0-9-]*(?:passw|secret|token|passphrase|api-key|access-key)[a-z0-9-]*` +
			`|authorization: *[a-z]+)\s+)[^\s"]+`),
		"${1}" + Placeholder,
	},
	{regexp.MustCompile(`(://[^/\s:@]*:)[^/\s@]+@`), "${1}" + Placeholder + "@"},
}

// parameterMaps matches the names of objects with PostgreSQL's parameters, such as replacedPgParameters.
var parameterMaps = regexp.MustCompile(`(?i)(parameters|settings)$`)

// stringMember matches the name and the value of a JSON member with a string, which may be truncated.
var stringMember = regexp.MustCompile(`"([^"]+)"\s*:\s*"((?:[^"\\]|\\.)*)`)

// hbaOption matches an option of a line in pg_hba.conf, such as ldapbindpasswd=x.
var hbaOption = regexp.MustCompile(`([a-z_]+)=("[^"]*"|\S+)`)

// JSON returns a value of the store without its secrets, even if the value isn't JSON.
func (r *Redactor) JSON(value []byte) json.RawMessage {
	var tree any
	d := json.NewDecoder(bytes.NewReader(value))
	d.UseNumber() // positions have more digits than a float
	if d.Decode(&tree) != nil || d.More() {
		tree = r.hideMembers(string(value))
	}

	known := len(r.secrets)
	tree = r.walk("", tree)
	if len(r.secrets) > known {
		tree = r.walk("", tree) // a member may quote the secret of a later one
	}

	out, err := json.Marshal(tree)
	if err != nil {
		panic("redact: encode: " + err.Error())
	}
	return out
}

// hideMembers removes the secrets from the members of damaged JSON, in which their context is unknown.
func (r *Redactor) hideMembers(text string) string {
	return stringMember.ReplaceAllStringFunc(text, func(member string) string {
		parts := stringMember.FindStringSubmatch(member)
		if name, value := parts[1], parts[2]; isExtensionParameter(name) || isSecretName(name) {
			return strings.TrimSuffix(member, value) + r.hide(value)
		}
		return member
	})
}

// isExtensionParameter reports whether a parameter is an extension's. Such a parameter may contain anything.
func isExtensionParameter(name string) bool { return strings.Contains(name, ".") }

func isSecretName(name string) bool {
	return secretNames.MatchString(name) && name != "password_encryption"
}

func (r *Redactor) walk(name string, v any) any {
	switch v := v.(type) {
	case map[string]any:
		for _, key := range cluster.SortedKeys(v) {
			if text, ok := v[key].(string); ok && parameterMaps.MatchString(name) && isExtensionParameter(key) {
				v[key] = r.hide(text)
				continue
			}
			v[key] = r.walk(key, v[key])
		}
	case []any:
		for i := range v {
			v[i] = r.walk(name, v[i])
		}
	case string:
		switch {
		case strings.EqualFold(name, "pgHBA"):
			return hbaOption.ReplaceAllStringFunc(v, func(option string) string {
				key, value, _ := strings.Cut(option, "=")
				return key + "=" + r.hide(strings.Trim(value, `"`))
			})
		case isSecretName(name):
			return r.hide(v)
		}
		if r.KeepSingleWords && !strings.Contains(v, " ") {
			return hidePatterns(v)
		}
		return r.Text(v)
	}
	return v
}

// hide remembers a secret and its longer words, and returns the replacement.
func (r *Redactor) hide(secret string) string {
	if secret == "" {
		return "" // an empty value is not a secret, and useful for diagnosis
	}
	words := strings.FieldsFunc(secret, func(c rune) bool { return strings.ContainsRune(" \t\n\"';|&", c) })
	for i, word := range words {
		if _, value, _ := strings.Cut(word, "="); strings.Trim(value, "=") != "" {
			words[i] = value // an option's name is not a secret
		}
	}
	for _, word := range append(words, secret) {
		if len(word) < minSecretLength || strings.HasPrefix(word, "/") {
			continue
		}
		for range 3 { // log lines double each backslash, and again if the text was quoted before
			if i, found := slices.BinarySearchFunc(r.secrets, word, longestFirst); !found {
				r.secrets = slices.Insert(r.secrets, i, word)
			}
			word = strings.ReplaceAll(word, `\`, `\\`)
		}
	}
	return Placeholder
}

// longestFirst is the order in which secrets are replaced, so that no part of a secret is left.
func longestFirst(a, b string) int { return cmp.Or(len(b)-len(a), strings.Compare(a, b)) }

// minSecretLength is the length from which a word of a secret is also removed from other texts.
// Shorter words are too likely to mean something else there.
const minSecretLength = 4

// replaceWord replaces word in text, but only where it isn't part of a longer word.
func replaceWord(text, word string) string {
	var b strings.Builder
	isWordChar := func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }
	for {
		i := strings.Index(text, word)
		if i < 0 {
			return b.String() + text
		}
		before, _ := utf8.DecodeLastRuneInString(text[:i])
		after, _ := utf8.DecodeRuneInString(text[i+len(word):])
		b.WriteString(text[:i])
		if isWordChar(before) || isWordChar(after) {
			b.WriteString(word)
		} else {
			b.WriteString(Placeholder)
		}
		text = text[i+len(word):]
	}
}

// Text returns a text without its secrets.
func (r *Redactor) Text(text string) string {
	for _, secret := range r.secrets {
		text = replaceWord(text, secret)
	}
	return hidePatterns(text)
}

// hidePatterns removes the secrets that secretPatterns match.
func hidePatterns(text string) string {
	for _, p := range secretPatterns {
		text = p.pattern.ReplaceAllString(text, p.replacement)
	}
	return text
}
