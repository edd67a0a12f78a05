//go:build integration

package integration

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// repositoryCopy is the variable that names a copy of doc/ and examples/. The tests run in another directory, as a
// user who may be unable to read the repository.
const repositoryCopy = "STOLON_TEST_REPOSITORY_COPY"

// copyRepository sets repositoryCopy, unless the process that has started this one did. It returns a function that
// removes the copy.
func copyRepository() (remove func(), err error) {
	if os.Getenv(repositoryCopy) != "" {
		return func() {}, nil
	}
	dir, err := os.MkdirTemp("", "stolon-repository-")
	if err != nil {
		return nil, err
	}
	remove = func() { os.RemoveAll(dir) }

	for _, name := range []string{"doc", "examples"} {
		if err := os.CopyFS(filepath.Join(dir, name), os.DirFS("../../"+name)); err != nil {
			remove()
			return nil, err
		}
	}
	err = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := os.Stat(path)
		if err != nil {
			return err
		}
		ownerPermissions := info.Mode() & 0o500
		return os.Chmod(path, info.Mode()|ownerPermissions>>3|ownerPermissions>>6)
	})
	if err != nil {
		remove()
		return nil, err
	}
	return remove, os.Setenv(repositoryCopy, dir)
}

// repositoryPath returns the path at which the tests can read a file of doc/ or examples/.
func repositoryPath(name string) string { return filepath.Join(os.Getenv(repositoryCopy), name) }

func repositoryFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(repositoryPath(name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// A pageBlock is a block of commands that names its hosts, and the output that the page shows after it.
type pageBlock struct{ hosts, commands, output string }

// pageBlocks returns the blocks of the pages, in their order.
func pageBlocks(t *testing.T, pages ...string) (blocks []pageBlock) {
	t.Helper()
	const fenced = "((?:[^`]|`[^`])*)```\n"
	block := regexp.MustCompile("```sh (\\S+)\n" + fenced + "(?:\n```text\n" + fenced + ")?")
	for _, page := range pages {
		for _, match := range block.FindAllStringSubmatch(repositoryFile(t, page), -1) {
			blocks = append(blocks, pageBlock{match[1], match[2], match[3]})
		}
	}
	return blocks
}

// documented returns the commands of the page's only block that contains the text. They call the scripts in examples/
// instead of those that the reader has copied to /opt/stolon. replacements are further pairs of an old and a new
// string, such as the page's name for a database and the test's.
func documented(t *testing.T, page, text string, replacements ...string) string {
	t.Helper()
	var found []string
	for _, block := range pageBlocks(t, page) {
		if strings.Contains(block.commands, text) {
			found = append(found, block.commands)
		}
	}
	if len(found) != 1 {
		t.Fatalf("%s has %d blocks with %q, want 1", page, len(found), text)
	}
	for i := 0; i < len(replacements); i += 2 {
		if !strings.Contains(found[0], replacements[i]) {
			t.Fatalf("this block of %s lacks %q:\n%s", page, replacements[i], found[0])
		}
	}
	return strings.NewReplacer(append(replacements, "/opt/stolon", repositoryPath("examples"))...).Replace(found[0])
}
