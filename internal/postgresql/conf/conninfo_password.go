package conf

import (
	"strings"

	"stolon/internal/postgresql/conninfo"
)

// UpstreamPassfileName is the password file for a user's primaryConninfo. It is relative to PGDATA, which is the
// working directory of the WAL receiver.
const UpstreamPassfileName = "stolon-upstream.pgpass"

// malformedConninfo replaces a connection string in which the password can't be found with certainty. libpq would
// reject the original too, but its error would quote a part of it.
const malformedConninfo = "primaryConninfo-is-malformed"

// emptyPassword is appended to a connection string to override a password in the environment.
const emptyPassword = " password=''"

// SplitPassword returns the primary_conninfo for a user's connection string, and the content of UpstreamPassfileName.
// PostgreSQL logs the parameter whenever a reload changes it (ProcessConfigFileInternal in guc.c), so it must have no
// secret. A connection string without one is returned unchanged, and needs no file.
//
// Other secrets than the password are omitted, because libpq reads them from no file that the keeper could name. Only
// a spec that an earlier version has stored can have them.
func SplitPassword(text string) (withoutSecrets, passfile string) {
	settings, err := conninfo.Parse(text)
	password, secrets := settings["password"], settings.Secrets()
	switch {
	case err != nil && conninfo.MayHaveSecret(text), strings.ContainsAny(password, "\r\n"):
		return malformedConninfo, ""
	case len(secrets) == 0:
		return text, ""
	}

	for _, keyword := range secrets {
		delete(settings, keyword)
	}
	if password == "" {
		return settings.String(), ""
	}
	settings["passfile"] = UpstreamPassfileName
	return settings.String(), PassfileLine("*", "*", "*", password)
}

// preferPassfile returns a result of SplitPassword with which libpq reads its password file, although the environment
// may have a password. The empty value is added only then, because the tools of 0.17 can't parse its quotes.
func (l Libpq) preferPassfile(text string) string {
	if _, hasPassword := l.overrides()["password"]; hasPassword {
		return text + emptyPassword
	}
	return text
}

// IsConninfoFor reports whether a primary_conninfo is the one that a keeper writes for a result of SplitPassword.
func IsConninfoFor(parameter, withoutSecrets string) bool {
	return parameter == withoutSecrets || parameter == withoutSecrets+emptyPassword
}
