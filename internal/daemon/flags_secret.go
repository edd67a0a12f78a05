package daemon

import (
	"strings"

	"stolon/internal/log"
	"stolon/internal/store/kv"
)

// secretFile is the value of a flag that ends with -file and names a file with a secret.
// The secret itself can be given in the flag's environment variable without _FILE. There is no flag for the secret,
// because every user of a machine can see a process's arguments.
type secretFile kv.Password

// String, Set and Type implement pflag.Value.
func (s *secretFile) String() string         { return s.File }
func (s *secretFile) Set(value string) error { s.File = value; return nil }
func (s *secretFile) Type() string           { return "string" }

// setFromEnv takes the secret from the environment; name is the flag's variable.
func (s *secretFile) setFromEnv(name string, getenv func(string) string) {
	s.Variable = secretVariable(name)
	s.Value = log.Secret(getenv(s.Variable))
}

// secretVariable returns the variable that holds the secret itself, given the variable of its file.
func secretVariable(name string) string { return strings.TrimSuffix(name, "_FILE") }
