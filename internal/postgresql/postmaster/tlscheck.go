package postmaster

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"stolon/internal/postgresql"
	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/internal/layout"
	"stolon/internal/postgresql/proc"
	"stolon/internal/postgresql/tlsfile"
)

// computedParametersMajor is the first version in which "postgres -C shared_memory_size" exits after it has set up TLS.
const computedParametersMajor = 15

// tlsFailure returns the message with which PostgreSQL would refuse to start because of its TLS settings or files, or
// "". A reload only logs such a failure, and the server keeps what it had loaded before.
//
// A second postmaster gives the answer. It has a directory without data, and no socket, so it exits soon after it has
// set up TLS (PostmasterMain in postmaster.c).
func (p *Postmaster) tlsFailure(ctx context.Context, files tlsfile.Server) (message string, _ error) {
	if files.Parameters["ssl_passphrase_command"] != "" {
		return "", nil // it may prompt an operator
	}
	ctx, cancel := context.WithTimeout(ctx, validationTimeout)
	defer cancel()

	dir, err := os.MkdirTemp(filepath.Dir(p.dir.Path()), "postgresql.conf.check")
	if err != nil {
		return "", err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	if err := writeTLSCheckDir(dir, files); err != nil {
		return "", err
	}

	major := p.dir.MajorVersion()
	args := append(checkArgs(dir),
		"-c", "listen_addresses=", "-c", "unix_socket_directories=", "-c", "shared_buffers=1MB", "-c", proc.NoHugePages)
	if major >= computedParametersMajor {
		args = append(args, "-C", "shared_memory_size")
	}
	_ = p.programs.Run(ctx, proc.Command{ // only the message says why it has exited
		Name: "postgres", Major: major, Args: args, Env: []string{"LC_ALL=C"},
		OnLine: func(line string) {
			// A value that makes the file invalid is reported by ValidateParameters.
			fatal, isFatal := strings.CutPrefix(line, "FATAL:  ")
			if isFatal && postgresql.IsTLSFailure(fatal) && !strings.Contains(fatal, dir) {
				message = fatal
			}
		},
	})
	return message, ctx.Err()
}

// writeTLSCheckDir writes the files that a postmaster reads before it sets up TLS.
func writeTLSCheckDir(dir string, files tlsfile.Server) error {
	if err := os.Mkdir(filepath.Join(dir, filepath.Dir(layout.ControlFile)), 0o700); err != nil {
		return err
	}
	for _, name := range []string{"PG_VERSION", layout.ControlFile} {
		content, err := os.ReadFile(filepath.Join(files.DataDir, name))
		if err != nil {
			return fmt.Errorf("read the data directory: %w", err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			return err
		}
	}
	text := conf.File(conf.Config{Parameters: files.WithAbsolutePaths()})
	return os.WriteFile(filepath.Join(dir, layout.MainConf), []byte(text), 0o600)
}
