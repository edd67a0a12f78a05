package world

import (
	"encoding/json"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/postgresql"
	"stolon/tests/lib/pgtest"
)

// A Host is the machine of a keeper: what outlives the keeper's process.
type Host struct {
	Keeper   string // the name of its keeper
	Node     string // the network node of its instance, which is also its first IP address
	Instance *pgtest.Instance
	// MayHaveLostWAL is set when a rollback of its disk begins.
	MayHaveLostWAL atomic.Bool
	// RolledBackFrom is where its WAL ended before the latest rollback of its disk; 0 if there was none.
	RolledBackFrom atomic.Uint64

	w      *World
	number int

	mu          sync.Mutex
	files       map[string][]byte // the keeper's state files
	disk        cluster.DiskState // "" while the disk is healthy
	diskSince   time.Time
	diskChanged chan struct{}
}

func newHost(w *World, number int) *Host {
	node := fmt.Sprintf("%s%d", subnet(Keeper), number)
	return &Host{
		Keeper:      Keeper.Name(number),
		Node:        node,
		Instance:    w.Postgres.Instance(node, PostgresPort),
		w:           w,
		number:      number,
		files:       map[string][]byte{},
		diskChanged: make(chan struct{}),
	}
}

// AdvertisedAddress returns the address that the keeper publishes.
func (h *Host) AdvertisedAddress() string {
	if h.w.Config.Hostnames {
		return fmt.Sprintf("%s%d", hostnamePrefix, h.number)
	}
	return h.Node
}

func (h *Host) dataDir() string { return "/data/" + h.Keeper }

// StateFiles returns a copy of the keeper's state files, by name.
func (h *Host) StateFiles() map[string][]byte {
	h.mu.Lock()
	defer h.mu.Unlock()
	return maps.Clone(h.files)
}

// RestoreStateFiles replaces all of the keeper's state files.
func (h *Host) RestoreStateFiles(files map[string][]byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.files = files
}

// DiskState returns the state that the keeper would measure, and since when the disk has had it.
func (h *Host) DiskState() (cluster.DiskState, time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.disk, h.diskSince
}

// SetDiskState changes what the keeper measures, and whether its writes fail. It does not affect a running instance.
func (h *Host) SetDiskState(state cluster.DiskState) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.disk = state
	h.diskSince = time.Now()
	close(h.diskChanged)
	h.diskChanged = make(chan struct{})
}

// writeError returns the error with which the keeper's write of a file fails, or nil.
func (h *Host) writeError(name string) error {
	if state, _ := h.DiskState(); state == cluster.DiskFull {
		return fmt.Errorf("write %s: %w", name, syscall.ENOSPC)
	}
	return nil
}

// measureDisks simulates the measurement of a keeper's volumes. It blocks while the disk hangs.
func (p *Process) measureDisks(begin func(string, postgresql.WriteCounter)) ([]postgresql.Disk, error) {
	h := p.Host
	disk := postgresql.Disk{
		Path: h.dataDir(), Free: 50 << 30, Total: 100 << 30, Fsync: time.Millisecond,
	}
	begin(disk.Path, nil)

	for {
		h.mu.Lock()
		state, changed := h.disk, h.diskChanged
		h.mu.Unlock()

		switch state {
		case cluster.DiskHanging:
			select {
			case <-changed:
				continue
			case <-p.alive.Done():
				return nil, errKilled
			}
		case cluster.DiskFull:
			disk.Free = 0
			disk.WriteFailure = state
		case cluster.DiskFailing:
			disk.WriteFailure = state
		}
		return []postgresql.Disk{disk}, nil
	}
}

// Files gives a keeper access to the state files on its host.
type Files struct{ p *Process }

// Files returns the state files of a keeper.
func (p *Process) Files() Files { return Files{p} }

// Load returns the content of a file, or nil if it does not exist.
func (f Files) Load(name string) ([]byte, error) {
	h := f.p.Host
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.files[name], nil
}

// Save replaces a file atomically.
func (f Files) Save(name string, content []byte) error {
	if f.p.Dead() {
		return errKilled
	}

	h := f.p.Host
	if err := h.writeError(name); err != nil {
		return err
	}
	h.mu.Lock()
	before := h.files[name]
	h.files[name] = content
	h.mu.Unlock()

	h.w.observer.FileSaved(f.p, name, before, content)
	return nil
}

// DBStateFile is the name of the state file that holds a DBState.
const DBStateFile = "dbstate"

// DBState is the state file that both stolon 0.17 and the current keeper use.
type DBState struct {
	UID              string
	Generation       int64
	Initializing     bool
	InitPGParameters map[string]string
}

// ParseDBState decodes the file. It returns the zero value if the file does not exist.
func ParseDBState(content []byte) DBState {
	var state DBState
	_ = json.Unmarshal(content, &state) // simulated files are never corrupt
	return state
}
