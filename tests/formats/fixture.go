// Package formats checks that what users have stored opens whole in this version (doc/support.md).
//
// testdata has a directory for each format, with a Fixture of each situation that package takeover can bring about.
// Start with open_test.go, which checks what they mean; fields_test.go finds a stored field that was renamed.
package formats

import (
	"bytes"
	"encoding/hex"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rogpeppe/go-internal/txtar"
)

// A Fixture is what the programs have stored at one moment.
type Fixture struct {
	// Files has the files of one keeper, by their paths in its data directory. The name of a directory ends with a slash.
	Files map[string][]byte
	// Keys has the keys of the store, by their names below the cluster's prefix.
	Keys map[string][]byte
}

// TablespaceDir is the location of a fixture's tablespace, in the keeper's data directory.
const TablespaceDir = "tablespace"

const (
	filesPrefix = "keeper/"
	keysPrefix  = "store/"
	// controlFile is the only kind of binary file in a fixture. It is encoded in hexadecimal, without its trailing zeros.
	controlFile     = "postgres/global/pg_control"
	oldControlFile  = "postgres.before-upgrade/global/pg_control"
	controlFileSize = 8192
)

// ReadFiles returns the Files of a keeper's data directory: all that stolon has put there, and as much of PostgreSQL's
// data as a keeper needs to recognize it. The WAL files of a backlog have no content.
func ReadFiles(dataDir string) (map[string][]byte, error) {
	files := map[string][]byte{}
	root := os.DirFS(dataDir)
	err := fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}

		isInBacklog := strings.HasPrefix(name, "postgres.backlog.")
		switch {
		case entry.IsDir() && (path.Dir(name) == "postgres" || path.Dir(name) == TablespaceDir):
			files[name+"/"] = nil
		case !entry.Type().IsRegular():
		case isInBacklog:
			files[name] = nil
		case isRecorded(name):
			files[name], err = fs.ReadFile(root, name)
		}
		return err
	})
	return files, err
}

func isRecorded(name string) bool {
	if name == "lock" || slices.Contains([]string{".conf", ".pgpass", ".so"}, path.Ext(name)) {
		return false // a keeper writes these again before it uses them
	}

	switch depth := strings.Count(name, "/"); depth {
	case 0:
		return true
	case 1:
		base := path.Base(name)
		isStolons := strings.HasPrefix(base, "stolon-") || path.Dir(name) == TablespaceDir
		return isStolons || base == "PG_VERSION" || path.Ext(base) == ".signal"
	default:
		return isControlFile(name)
	}
}

func isControlFile(name string) bool { return name == controlFile || name == oldControlFile }

// WriteFiles creates the Files in a directory.
func (f Fixture) WriteFiles(dataDir string) error {
	var errs []error
	for name, content := range f.Files {
		dir, base := path.Split(name)
		errs = append(errs, os.MkdirAll(filepath.Join(dataDir, dir), 0o700))
		if base != "" {
			errs = append(errs, os.WriteFile(filepath.Join(dataDir, name), content, 0o600))
		}
	}
	return errors.Join(errs...)
}

// Encode returns a txtar archive. That format needs a final newline, so each content gets one more.
func (f Fixture) Encode(comment string) []byte {
	archive := txtar.Archive{Comment: []byte(comment + "\n")}
	add := func(prefix string, contents map[string][]byte) {
		for _, name := range slices.Sorted(maps.Keys(contents)) {
			content := contents[name]
			if isControlFile(name) {
				content = hex.AppendEncode(nil, bytes.TrimRight(content, "\x00"))
			}
			if len(content) > 0 {
				content = append(slices.Clone(content), '\n')
			}
			archive.Files = append(archive.Files, txtar.File{Name: prefix + name, Data: content})
		}
	}
	add(filesPrefix, f.Files)
	add(keysPrefix, f.Keys)
	return txtar.Format(&archive)
}

// Decode is the inverse of Encode.
func Decode(text []byte) (Fixture, error) {
	f := Fixture{Files: map[string][]byte{}, Keys: map[string][]byte{}}
	for _, file := range txtar.Parse(text).Files {
		content := bytes.TrimSuffix(file.Data, []byte("\n"))
		if name, isFile := strings.CutPrefix(file.Name, filesPrefix); isFile {
			f.Files[name] = content
		} else {
			f.Keys[strings.TrimPrefix(file.Name, keysPrefix)] = content
		}
	}

	for name, encoded := range f.Files {
		if !isControlFile(name) {
			continue
		}
		f.Files[name] = make([]byte, controlFileSize)
		if _, err := hex.Decode(f.Files[name], encoded); err != nil {
			return Fixture{}, err
		}
	}
	return f, nil
}
