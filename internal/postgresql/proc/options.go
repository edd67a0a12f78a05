package proc

import (
	"errors"
	"path/filepath"
	"time"

	"go.uber.org/zap"
)

// defaultRequestTimeout is the default of Options.RequestTimeout.
const defaultRequestTimeout = 10 * time.Second

// Options describes one local PostgreSQL instance.
type Options struct {
	// DataDir is the absolute path of PGDATA: <data-dir>/postgres.
	DataDir string
	// WALDir is the parent of the WAL directories of new data directories. If it is empty, the WAL
	// is stored in the data directory.
	WALDir string
	// BinDir contains PostgreSQL's programs. If it is empty, they are looked up in $PATH.
	BinDir string
	// SocketDir is a comma-separated list of directories with a socket for clients. The keeper uses a separate socket
	// in a private directory beside DataDir.
	SocketDir string
	Port      string
	// CommitGuard makes the postmaster load the library of package commitguard.
	CommitGuard bool

	Superuser         string
	SuperuserPassword string // empty with trust

	// RequestTimeout bounds each query and each inspection of the data directory. The default is 10 s.
	RequestTimeout time.Duration
	Log            *zap.Logger // optional
}

// Validate returns an error that names the first invalid field.
func (o Options) Validate() error {
	if !filepath.IsAbs(o.DataDir) {
		return errors.New("DataDir is not an absolute path")
	}
	if o.Superuser == "" {
		return errors.New("option Superuser is empty")
	}
	return nil
}

// WithDefaults returns o with the defaults for its unset optional fields.
func (o Options) WithDefaults() Options {
	if o.RequestTimeout == 0 {
		o.RequestTimeout = defaultRequestTimeout
	}
	if o.Log == nil {
		o.Log = zap.NewNop()
	}
	return o
}
