package external

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/internal/fileutil"
	"stolon/internal/postgresql/internal/layout"
)

// A standby that replays CREATE TABLESPACE links to the same path as the master. If both see the same storage there,
// PostgreSQL doesn't notice (create_tablespace_directories in tablespace.c), and the standby writes its older pages
// into the master's files. The two may be on different machines, and either may be down, so only the storage can show
// who uses it. Each keeper therefore puts a marker beside the tablespace's version directory, PG_<major>_<catalog>.

// markerPrefix, followed by the name of the version directory, is the name of a marker. pg_rewind doesn't copy files
// that begin with "pgsql_tmp" (check_file_excluded in pg_rewind/filemap.c). The marker can't be inside the version
// directory, because DROP TABLESPACE requires that to be empty.
const markerPrefix = "pgsql_tmp.stolon."

// marker names the instance to which the files of a tablespace belong.
type marker struct {
	// Token is that of the keeper's directory, and Data identifies the data directory. Either shows that a marker is the
	// keeper's own: the first survives a new data directory or a move to another disk, the second a new keeper. Neither
	// depends on the keeper's UID.
	Token string `json:"token,omitempty"`
	Data  fileID `json:"data,omitzero"`
	// Files identifies the version directory. A marker that was copied together with that directory is therefore void.
	Files   fileID `json:"files"`
	Primary bool   `json:"primary,omitempty"`
	// DataDir is only for messages.
	DataDir string `json:"dataDir"`
}

// fileID distinguishes a directory from its copies. It has no device number, because that differs between the clients
// of a network file system.
type fileID struct {
	Inode uint64 `json:"inode"`
	// Created is in nanoseconds since 1970, or 0 if the file system doesn't provide it.
	Created int64 `json:"created,omitempty"`
}

func identify(dir string) (fileID, error) {
	info, err := os.Stat(dir)
	if err != nil {
		return fileID{}, err
	}
	id := fileID{Inode: info.Sys().(*syscall.Stat_t).Ino}
	created, _, err := fileutil.FileTimes(dir)
	if !created.IsZero() {
		id.Created = created.UnixNano()
	}
	return id, err
}

// mayEqual allows for a machine that doesn't get the time of creation.
func (id fileID) mayEqual(other fileID) bool {
	return id.Inode == other.Inode && (id.Created == other.Created || id.Created == 0 || other.Created == 0)
}

// Tablespace is a tablespace outside of the data directory.
type Tablespace struct {
	OID      string
	Location string
	// Files is the path of its version directory, or "" if that is missing.
	Files string
}

// Tablespaces returns the tablespaces to which the data directory links.
func (e Dirs) Tablespaces() ([]Tablespace, error) {
	links, err := os.ReadDir(e.layout.Path("pg_tblspc"))
	if err != nil {
		return nil, fileutil.IgnoreNotExist(err)
	}

	var tablespaces []Tablespace
	for _, link := range links {
		location, err := os.Readlink(e.layout.Path("pg_tblspc/" + link.Name()))
		if err != nil || !filepath.IsAbs(location) {
			continue // it is in place, or has just been dropped
		}
		t := Tablespace{OID: link.Name(), Location: location}
		if dirs := versionDirs(location, fmt.Sprint(layout.MajorOf(e.layout.DataDir))); len(dirs) > 0 {
			t.Files = dirs[0]
		}
		tablespaces = append(tablespaces, t)
	}
	return tablespaces, nil
}

// versionDirs returns the version directories in a location whose major version matches the pattern.
func versionDirs(location, major string) []string {
	dirs, _ := fs.Glob(os.DirFS(location), "PG_"+major+"_*") // only a malformed pattern is an error
	for i, name := range dirs {
		dirs[i] = filepath.Join(location, name)
	}
	return dirs
}

func markerOf(versionDir string) string {
	return filepath.Join(filepath.Dir(versionDir), markerPrefix+filepath.Base(versionDir))
}

// readMarker returns the marker of a version directory, or the zero value if it has no valid one.
func readMarker(versionDir string) (marker, error) {
	text, err := fileutil.ReadOptional(markerOf(versionDir))
	var m marker
	if err != nil || json.Unmarshal([]byte(text), &m) != nil {
		return marker{}, err
	}
	files, err := identify(versionDir)
	if err != nil || !m.Files.mayEqual(files) {
		return marker{}, fileutil.IgnoreNotExist(err)
	}
	return m, nil
}

// writeMarker replaces the marker of a version directory, unless that would change nothing.
func writeMarker(versionDir string, m marker) (err error) {
	if m.Files, err = identify(versionDir); err != nil {
		return err
	}
	if present, err := readMarker(versionDir); err == nil && present == m {
		return nil
	}
	text, err := json.Marshal(m)
	if err != nil {
		return err
	}
	return fileutil.WriteDurably(markerOf(versionDir), string(text)+"\n")
}

// ownMarker returns the marker with which this keeper claims a tablespace. Its Token is "" before the first claim.
func (e Dirs) ownMarker() (marker, error) {
	data, err := identify(e.layout.DataDir)
	if fileutil.IgnoreNotExist(err) != nil {
		return marker{}, err
	}
	token, err := fileutil.ReadOptional(e.layout.OwnerToken())
	return marker{Token: token, Data: data, DataDir: e.layout.DataDir}, err
}

// Shared describes the tablespace if another instance has claimed it, and otherwise returns the zero value.
func (e Dirs) Shared(t Tablespace) (postgresql.SharedTablespace, error) {
	if t.Files == "" {
		return postgresql.SharedTablespace{}, nil
	}
	found, err := readMarker(t.Files)
	if err != nil || found == (marker{}) {
		return postgresql.SharedTablespace{}, err
	}
	own, err := e.ownMarker()
	if err != nil {
		return postgresql.SharedTablespace{}, err
	}

	sameKeeper := own.Token != "" && found.Token == own.Token
	sameData := own.Data.Created != 0 && found.Data == own.Data // other machines have the same inode numbers
	if sameKeeper || sameData {
		return postgresql.SharedTablespace{}, nil
	}
	return postgresql.SharedTablespace{Location: t.Location, Owner: found.DataDir, OwnerIsPrimary: found.Primary}, nil
}

// markedOwner returns the data directory of another instance that has claimed a tablespace in location, whatever its
// major version, or "".
func (e Dirs) markedOwner(location string) (string, error) {
	for _, dir := range versionDirs(location, "*") {
		if shared, err := e.Shared(Tablespace{Location: location, Files: dir}); shared.Location != "" || err != nil {
			return shared.Owner, err
		}
	}
	return "", nil
}

// Claim marks the tablespace as this instance's, even if another one has claimed it.
func (e Dirs) Claim(t Tablespace, primary bool) error {
	own, err := e.ownMarker()
	if err != nil {
		return err
	}
	if own.Token == "" {
		own.Token = rand.Text()
		if err := fileutil.WriteDurably(e.layout.OwnerToken(), own.Token); err != nil {
			return err
		}
	}
	own.Primary = primary
	return writeMarker(t.Files, own)
}

// UnmarkedUser returns the data directory of another server on this machine that uses a tablespace without a marker,
// or "". That server may have no keeper, or one that is down or has not seen the tablespace yet.
func (e Dirs) UnmarkedUser(t Tablespace) (string, error) {
	if found, err := readMarker(t.Files); err != nil || found != (marker{}) {
		return "", err
	}
	return e.runningUser(t.Location)
}

// ClaimFor marks the tablespace as that of the server with another data directory, unless it has a marker.
func ClaimFor(t Tablespace, dataDir string) error {
	if found, err := readMarker(t.Files); err != nil || found != (marker{}) {
		return err
	}
	return writeMarker(t.Files, marker{DataDir: dataDir})
}

// RemoveMarkerIfDropped removes the marker of a tablespace whose version directory no longer exists.
func RemoveMarkerIfDropped(t Tablespace) error {
	if fileutil.Exists(t.Files) {
		return nil
	}
	return fileutil.RemoveFile(markerOf(t.Files))
}

// UnlinkShared removes the links of old data to the tablespaces of other instances. An operator who starts that data
// to inspect it would otherwise write to their files.
func (e Dirs) UnlinkShared(oldData string) error {
	links, _ := fs.Glob(os.DirFS(oldData), "pg_tblspc/[0-9]*") // the pattern is valid
	for _, name := range links {
		link := filepath.Join(oldData, name)
		owner, err := e.markedOwner(link)
		if err == nil && owner != "" {
			err = os.Remove(link)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
