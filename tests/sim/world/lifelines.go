package world

import (
	"fmt"

	"stolon/internal/cluster"
	"stolon/internal/lifeline"
)

// serveLifeline serves the lifeline of a sentinel or proxy.
func (p *Process) serveLifeline() *cluster.Lifeline {
	address := fmt.Sprintf("%s%d:7000", subnet(p.Kind), p.number)
	l, err := p.Listen(p.alive, address)
	if err != nil {
		p.World.Trace.Printf("%s has no lifeline: %v", p.ID, err)
		return nil
	}

	p.World.Go(func() { lifeline.Serve(l, p.UID) })
	return &cluster.Lifeline{Address: address}
}

// serveContainerLifeline has PID 1 of a keeper's container serve a lifeline, if it has a container.
func (p *Process) serveContainerLifeline() *cluster.Lifeline {
	config := p.World.Config
	if !config.Containers || p.Name == config.LegacyReporter {
		return nil
	}

	server := p.Container()
	if config.KeeperServesLifeline {
		server = p
	}
	address := fmt.Sprintf("%s%d:%d", subnet(Container), p.number, 7000+p.incarnation)
	l, err := server.Listen(server.alive, address)
	if err != nil {
		p.World.Trace.Printf("%s has no lifeline: %v", p.ID, err)
		return nil
	}

	p.World.Go(func() { lifeline.ServeUntilExit(l, p.ID) })
	return &cluster.Lifeline{Address: address}
}

// Container returns PID 1 of a keeper's container, and starts it if necessary. It outlives the keeper.
func (p *Process) Container() *Process {
	if pid1 := p.World.Process(Container.Name(p.number)); pid1 != nil && !pid1.Dead() {
		return pid1
	}
	return p.World.newProcess(Container, p.number)
}
