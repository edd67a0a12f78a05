package conf

import (
	"regexp"
	"slices"
	"strings"
)

// preloadedLibraries is never reverted as a whole, because a library may audit sessions or check passwords. After a
// failed start, only a new library that PostgreSQL has blamed is omitted (protocol.md K36).
const preloadedLibraries = "shared_preload_libraries"

// splitLibraries returns the elements of a value of preloadedLibraries, with their quotes.
func splitLibraries(value string) []string {
	var libraries []string
	for library := range strings.SplitSeq(value, ",") {
		if library = strings.TrimSpace(library); library != "" {
			libraries = append(libraries, library)
		}
	}
	return libraries
}

// omitLibraries returns a value of preloadedLibraries without the given ones.
func omitLibraries(value string, omitted []string) string {
	isOmitted := func(library string) bool { return slices.Contains(omitted, library) }
	return strings.Join(slices.DeleteFunc(splitLibraries(value), isOmitted), ",")
}

// libraryName returns the name of a library without quotes, directory and suffix.
func libraryName(library string) string {
	file := library[strings.LastIndex(library, "/")+1:]
	return strings.TrimSuffix(strings.Trim(file, `"`), ".so")
}

// newLibraries returns the libraries in config that the instance didn't have when it last ran. If it has never run,
// none is new.
func (g LastGood) newLibraries(config Config) []string {
	loaded, isKnown := g.lastUsed(preloadedLibraries)
	if !isKnown && g.AtStart == nil {
		return nil
	}
	return slices.DeleteFunc(splitLibraries(config.Parameters[preloadedLibraries]), func(library string) bool {
		isSame := func(other string) bool { return libraryName(other) == libraryName(library) }
		return slices.ContainsFunc(splitLibraries(loaded), isSame)
	})
}

// blamedLibraries returns the new libraries that the error of a start names, as opposed to one of their parameters.
func (g LastGood) blamedLibraries(config Config, message string) []string {
	return slices.DeleteFunc(g.newLibraries(config), func(library string) bool {
		name := regexp.MustCompile(`(?i)(^|\W)` + regexp.QuoteMeta(libraryName(library)) + `(\.so\b|[^\w.]|$)`)
		return !name.MatchString(message)
	})
}
