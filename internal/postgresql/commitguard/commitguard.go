// Package commitguard loads the commit guard into PostgreSQL. That is a small library which keeps a cancellation from
// ending a commit's wait for the synchronous standbys, and subscriptions and sequences from relying on what they lack
// (protocol.md K45, K46, K50). It also has the read lease (L9). Only code inside the server can do these, so it is
// written in C.
//
// Start with lib/commit_guard.c. ./build compiles it, and the keeper embeds the result.
//
// The library is loaded with LD_PRELOAD. With shared_preload_libraries it would need a build for each version, and the
// configuration in a backup would name a file that other machines lack.
package commitguard

import (
	"bytes"
	"embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"

	"stolon/internal/atomicfile"
)

const (
	// Parameter is the read-only parameter that exists in a server with the commit guard. It is off if the server's
	// transaction events are not those of PostgreSQL, so that the guard has no effect.
	Parameter = "stolon.commit_guard"
	// ReleaseParameter is the parameter that a superuser sets to put an empty synchronous_standby_names into force.
	ReleaseParameter = "stolon.release_commits"
)

const (
	// fileName is also known to lib/commit_guard.c.
	fileName = "commit_guard.so"
	// lastMajor is the newest version of PostgreSQL whose headers "./test headers" has compared with lib/server.h. A
	// later one could crash if a declaration has changed.
	lastMajor = 19
)

// lib has the sources, and the library only after ./build, so that the package compiles without a C compiler.
//
//go:embed lib
var lib embed.FS

// Check returns why Preload would fail for a reason that a restart doesn't remove, or nil. It changes nothing.
func Check(major int, dir string) error {
	_, _, err := locate(major, dir)
	return err
}

// Preload makes server, a command that starts a postmaster of that major version, load the commit guard. It stores the
// library in dir. After an error the command is unchanged, and starts PostgreSQL without the guard.
func Preload(server *exec.Cmd, major int, dir string) error {
	library, dir, err := locate(major, dir)
	if err != nil {
		return err
	}
	return preload(server, library, dir)
}

// locate returns the library, and the directory from which a server can load it. That is dir, unless it is mounted
// noexec. An installed copy is only the second choice, because a server crashes if its library is overwritten.
func locate(major int, dir string) (library []byte, _ string, err error) {
	if major > lastMajor {
		return nil, "", fmt.Errorf("the commit guard doesn't support PostgreSQL %d; update stolon", major)
	}
	if library, err = lib.ReadFile("lib/" + runtime.GOARCH + ".so"); err != nil {
		return nil, "", errors.New("this keeper was built without the commit guard; build it with ./build")
	}
	var mount unix.Statfs_t
	if unix.Statfs(dir, &mount) != nil || mount.Flags&unix.ST_NOEXEC == 0 {
		return library, dir, nil
	}

	program, err := os.Executable()
	if err != nil {
		return nil, "", fmt.Errorf("find the commit guard: %w", err)
	}
	programs := filepath.Dir(program)
	for _, installed := range []string{programs, filepath.Join(programs, "../lib/stolon")} {
		if has(installed, library) {
			return library, installed, nil
		}
	}
	return nil, "", fmt.Errorf("%s is mounted noexec; copy the %s of this release of stolon to %s",
		dir, fileName, programs)
}

func has(dir string, library []byte) bool {
	stored, _ := atomicfile.Dir(dir).Load(fileName) // an unreadable file is as good as none
	return bytes.Equal(stored, library)
}

func preload(server *exec.Cmd, library []byte, dir string) error {
	// An identical file is reused, so that a full disk doesn't disable the guard.
	if !has(dir, library) {
		if err := atomicfile.Replace(dir, fileName, string(library)); err != nil {
			return fmt.Errorf("store the commit guard: %w", err)
		}
	}

	// The loader splits LD_PRELOAD at spaces and colons, and expands variables. There is no way to quote them (ld.so(8)).
	entry := filepath.Join(dir, fileName)
	if strings.ContainsAny(entry, " :$") {
		program, err := filepath.Abs(server.Path)
		if err != nil {
			return err
		}
		server.Path, server.Args[0] = program, program
		server.Dir = dir
		entry = "./" + fileName
	}

	const variable = "LD_PRELOAD="
	environment := server.Environ()
	for _, assignment := range environment {
		if others, ok := strings.CutPrefix(assignment, variable); ok && others != "" {
			entry = others + ":" + entry
		}
	}
	server.Env = append(environment, variable+entry) // the last assignment counts
	return nil
}
