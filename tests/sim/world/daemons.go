package world

import (
	"context"
	"fmt"
	"time"

	"stolon/internal/keeper"
	"stolon/internal/keeper/masterwatch"
	"stolon/internal/mono"
	"stolon/internal/peer"
	"stolon/internal/postgresql"
	"stolon/internal/proxy"
	"stolon/internal/sentinel"
	"stolon/internal/store/kv"
	"stolon/tests/lib/pgtest"
)

// Dependencies are the interfaces through which a process sees the world. An injected bug wraps
// them so that the correct program behaves like a faulty one.
type Dependencies struct {
	Store    kv.Backend
	Clock    mono.Clock
	Instance Instance           // of a keeper
	Prober   masterwatch.Prober // of a keeper
	Resolve  func(ctx context.Context, name string) (ip string, err error)
	DialPeer peer.DialFunc
}

// startProcess starts the next incarnation of a keeper, sentinel or proxy.
func (w *World) startProcess(kind Kind, number int) {
	p := w.newProcess(kind, number)
	p.Legacy = w.startsAsLegacy(p)
	p.storeClient = w.Store.connect(p)
	w.observer.ProcessStarted(p)
	if p.Legacy {
		w.opts.RunLegacy(p)
		return
	}

	deps := w.dependencies(p)
	var main func(context.Context) error
	var err error
	switch kind {
	case Keeper:
		main, err = newKeeper(p, deps)
	case Sentinel:
		main, err = newSentinel(p, deps)
	default:
		main, err = newProxy(p, deps)
	}
	if err != nil {
		w.observer.Failed(fmt.Errorf("start %s: %w", p.ID, err))
		main = func(context.Context) error { return err }
	}
	p.Run(main)
}

func (w *World) dependencies(p *Process) Dependencies {
	deps := Dependencies{Store: p.storeClient, Clock: p.now, Resolve: w.Network.Resolve, DialPeer: p.DialPeer}
	if p.Host != nil {
		deps.Instance = p.Host.asInstance()
		deps.Prober = pgtest.Prober{Dial: p.Dial}
	}
	if p.Kind == Sentinel {
		deps.Store = countingDepositions{deps.Store, w.Store}
	}
	if p.Name == w.Config.LegacyReporter {
		deps.Store = legacyReports{deps.Store}
	}
	if w.opts.InjectBug != nil {
		w.opts.InjectBug(p, &deps)
	}
	return deps
}

func newKeeper(p *Process, deps Dependencies) (func(context.Context) error, error) {
	w, config := p.World, p.World.Config
	pg := instance{deps.Instance, p}
	opts := keeper.Options{
		UID:                     p.UID,
		BootUUID:                p.ID,
		DataDir:                 p.Host.dataDir(),
		ListenAddress:           p.Host.Node,
		Port:                    PostgresPort,
		AdvertiseAddress:        p.Host.AdvertisedAddress(),
		AdvertisePort:           PostgresPort,
		Superuser:               postgresql.Login{User: "su", Password: "x", Method: postgresql.MD5},
		Replication:             postgresql.Login{User: "repl", Password: "x", Method: postgresql.MD5},
		CanBeMaster:             p.Name != config.NeverMaster,
		CanBeSynchronousReplica: p.Name != config.NeverSynchronous,
		SwitchoverOnStop:        p.number == 1 && config.Profile != Upgrade && config.Profile != Disturbances,
		Store:                   w.Store.Client.With(deps.Store),
		StoreTimeout:            StoreTimeout,
		Postmaster:              pg,
		Client:                  pg,
		DataDirectory:           pg,
		DataReader:              pg,
		Prober:                  deps.Prober,
		DialPeer:                deps.DialPeer,
		Files:                   p.Files(),
		Clock:                   deps.Clock,
		NewUID:                  p.NewUID,
		Dial:                    p.Dial,
		Log:                     w.Trace.logger.Named(p.ID),
	}
	if p.Name != config.LegacyReporter {
		opts.PeerListener, opts.Peer = p.listenPeer()
	}
	if i := p.number - 1; i < len(config.Zones) {
		opts.Zone = config.Zones[i]
		opts.Priority = config.Priorities[i]
	}
	if config.MonitorDisks {
		opts.Disks = p.measureDisks
	}

	k, err := keeper.New(opts)
	if err != nil {
		return nil, err
	}
	return k.Run, nil
}

func newSentinel(p *Process, deps Dependencies) (func(context.Context) error, error) {
	w := p.World
	s, err := sentinel.New(sentinel.Options{
		UID:          p.UID,
		InitialSpec:  w.Config.initialSpec(),
		Store:        w.Store.Client.With(deps.Store),
		StoreTimeout: StoreTimeout,
		Clock:        deps.Clock,
		Wall:         time.Now,
		NewUID:       p.NewUID,
		Pick:         func(n int) int { return p.RNG("pick").IntN(n) },
		Log:          w.Trace.logger.Named(p.ID),
	})
	if err != nil {
		return nil, err
	}
	// Otherwise a killed leader would take the end of its context for SIGTERM, and wait for its switchover.
	context.AfterFunc(p.alive, func() { _ = p.storeClient.Close() })
	return s.Run, nil
}

func newProxy(p *Process, deps Dependencies) (func(context.Context) error, error) {
	w := p.World
	px, err := proxy.New(proxy.Options{
		UID:           p.UID,
		ListenAddress: p.Name,
		Port:          ProxyPort,
		StopListening: p.number == 2,
		HoldTimeout:   time.Duration(p.number-1) * 5 * time.Second,
		Store:         w.Store.Client.With(deps.Store),
		StoreTimeout:  StoreTimeout,
		Clock:         deps.Clock,
		NewUID:        p.NewUID,
		Listen:        p.Listen,
		DialPeer:      deps.DialPeer,
		Dial:          p.Dial,
		Resolve: func(ctx context.Context, name string) ([]string, error) {
			ip, err := deps.Resolve(ctx, name)
			return []string{ip}, err
		},
		Log: w.Trace.logger.Named(p.ID),
	})
	if err != nil {
		return nil, err
	}
	return px.Run, nil
}
