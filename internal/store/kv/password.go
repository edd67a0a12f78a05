package kv

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"stolon/internal/log"
)

// A Password is a user's password, either in a file that may change or as a value.
type Password struct {
	File     string     // --store-password-file
	Value    log.Secret // from the environment
	Variable string     // the name of that variable
}

// Given reports whether a password was given.
func (p Password) Given() bool { return p.File != "" || p.Value != "" }

// Source returns where the password comes from, for messages.
func (p Password) Source() string {
	if p.File != "" {
		return "--store-password-file " + p.File
	}
	return p.Variable
}

// Check returns an error if a user has no password, or a password no user.
func (p Password) Check(user string) error {
	switch {
	case user == "" && p.Given():
		return fmt.Errorf("a password for the store is given (%s) without --store-username; give both or neither",
			p.Source())
	case p.File != "" && p.Value != "":
		return fmt.Errorf("only one of --store-password-file and %s may be given", p.Variable)
	case user != "" && !p.Given():
		return errors.New("--store-username is given without a password; give --store-password-file")
	}
	return nil
}

// Read returns the password. A file is read again each time; its trailing newline is removed.
func (p Password) Read() (log.Secret, error) {
	if p.File == "" {
		return p.Value, nil
	}
	b, err := os.ReadFile(p.File)
	if err != nil {
		return "", fmt.Errorf("--store-password-file: %w", err)
	}
	password := strings.TrimRight(string(b), "\r\n")
	if password == "" {
		return "", fmt.Errorf("--store-password-file %s holds no password; write it into that file", p.File)
	}
	return log.Secret(password), nil
}
