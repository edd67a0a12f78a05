package cluster

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// uidAlphabet has the characters of a uid, which appears in store keys, slot names and log lines.
const uidAlphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_-"

// ValidUID reports whether uid is valid for a keeper, a DB or a process. All uids of 0.17 are.
func ValidUID(uid string) bool {
	return uid != "" && len(uid) <= 255 && strings.TrimLeft(uid, uidAlphabet) == ""
}

// UIDOfHost returns the uid that the packages and the playbook give the keeper on a host with that name.
func UIDOfHost(name string) string {
	return strings.Map(func(r rune) rune {
		if 'a' <= r && r <= 'z' || '0' <= r && r <= '9' {
			return r
		}
		return '_'
	}, strings.ToLower(name))
}

// ValidateName validates a cluster name. The name is part of the store keys, so it must be printable
// and must not escape the prefix.
func ValidateName(name string) error {
	bad := !utf8.ValidString(name) || strings.IndexFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }) >= 0
	for part := range strings.SplitSeq(name, "/") {
		bad = bad || part == "." || part == ".."
	}
	if bad || strings.Trim(name, "/") == "" {
		return fmt.Errorf("cluster name %q can't be used: it must be printable and have no part \".\" or \"..\"", name)
	}
	return nil
}

// Printable escapes untrusted text for a terminal, in Go syntax, so that it can't move the cursor or
// forge lines.
func Printable(text string) string {
	if strings.IndexFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }) < 0 {
		return text
	}
	quoted := strconv.Quote(text)
	return quoted[1 : len(quoted)-1]
}
