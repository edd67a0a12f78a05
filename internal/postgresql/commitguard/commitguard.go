// Package commitguard loads the commit guard into PostgreSQL. That is a small library which keeps a cancellation from
// ending a commit's wait for the synchronous standbys, and a subscription from confirming what they lack
// (protocol.md K45, K46). Only code inside the server can do that, so it is written in C.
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
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"stolon/internal/atomicfile"
)

// Parameter is the read-only parameter that exists in a server with the commit guard.
const Parameter = "stolon.commit_guard"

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

// Preload makes server, a command that starts a postmaster of that major version, load the commit guard. It stores the
// library in dir. After an error the command is unchanged, and starts PostgreSQL without the guard.
func Preload(server *exec.Cmd, major int, dir string) error {
	if major > lastMajor {
		return fmt.Errorf("the commit guard doesn't support PostgreSQL %d; update stolon", major)
	}
	library, err := lib.ReadFile("lib/" + runtime.GOARCH + ".so")
	if err != nil {
		return errors.New("this keeper was built without the commit guard; build it with ./build")
	}
	return preload(server, library, dir)
}

func preload(server *exec.Cmd, library []byte, dir string) error {
	// An identical file is reused, so that a full disk doesn't disable the guard.
	if stored, _ := atomicfile.Dir(dir).Load(fileName); !bytes.Equal(stored, library) {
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
