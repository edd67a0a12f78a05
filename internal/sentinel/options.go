package sentinel

import (
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"stolon/internal/cluster"
	"stolon/internal/health"
	"stolon/internal/mono"
	"stolon/internal/store"
)

// Options configures a Sentinel. All values are parsed already.
type Options struct {
	UID string // 8 lower-case hexadecimal digits, random at each start
	// InitialSpec, if not nil, creates a cluster if the store has no cluster data. One that restores or adopts data
	// applies only until the sentinel has seen an initialized cluster.
	InitialSpec *cluster.Spec

	Program cluster.Program // published in the sentinel's info
	// Dependencies watches the store's members and the expiry of certificates. Its findings are published in the
	// sentinel's info. It may be nil.
	Dependencies *health.DependencyWatcher

	Store   *store.Client
	Clock   mono.Clock
	Wall    func() time.Time
	NewUID  func() string   // 8 lower-case hexadecimal digits, random
	Pick    func(n int) int // a random number in [0, n)
	Log     *zap.Logger
	Metrics prometheus.Registerer // nil for none
	Health  *health.Health        // nil to report none
	// StoreTimeout limits each store call, including its repetitions.
	StoreTimeout time.Duration
}

func (o Options) validate() error {
	switch {
	case o.UID == "":
		return errors.New("no UID")
	case o.Store == nil || o.Log == nil:
		return errors.New("options Store and Log are required")
	case o.Clock == nil || o.Wall == nil:
		return errors.New("options Clock and Wall are required")
	case o.NewUID == nil || o.Pick == nil:
		return errors.New("options NewUID and Pick are required")
	case o.StoreTimeout <= 0:
		return errors.New("StoreTimeout must be positive")
	}
	return nil
}
