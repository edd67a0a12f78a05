package cluster

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// uidText is what a uid is made of: it is part of a key in the store, of a slot
// name and of log lines.
const uidText = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_-"

// ValidUID reports whether uid can be that of a keeper, a db or any process.
// Those of 0.17 all can.
func ValidUID(uid string) bool {
	return uid != "" && len(uid) <= 255 && strings.TrimLeft(uid, uidText) == ""
}

// ValidateName reports why a cluster can't have the name, which is part of its keys
// in the store: it must not lead out of the prefix, nor be unreadable.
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

// Printable returns text of unknown origin for a terminal: what isn't printable
// is written as in Go, so that it can't move the cursor or make up lines.
func Printable(text string) string {
	if strings.IndexFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }) < 0 {
		return text
	}
	quoted := strconv.Quote(text)
	return quoted[1 : len(quoted)-1]
}
