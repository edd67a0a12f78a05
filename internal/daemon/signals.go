package daemon

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// Context returns a context that the first SIGINT or SIGTERM cancels. The second signal calls force,
// which should exit the process. stop cancels the context and restores the default signal handling.
func Context(force func()) (ctx context.Context, stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	stopHandling := onSignal(func() {
		if ctx.Err() != nil {
			force()
		}
		cancel()
	}, syscall.SIGINT, syscall.SIGTERM)

	return ctx, func() {
		stopHandling()
		cancel()
	}
}

// handleSIGHUP calls handler for each SIGHUP instead of terminating, until stop is called: many programs
// reload their configuration on SIGHUP, so the sender expects the signal to be harmless. A process with a
// controlling terminal keeps the default, because there the signal means that the terminal is gone.
func handleSIGHUP(handler func()) (stop func()) {
	if tty, err := os.Open("/dev/tty"); err == nil {
		_ = tty.Close()
		return func() {}
	}
	return onSignal(handler, syscall.SIGHUP) // not signal.Ignore, which PostgreSQL would inherit
}

// onSignal calls handler for each of the signals, one call at a time, until stop is called.
func onSignal(handler func(), signals ...os.Signal) (stop func()) {
	received := make(chan os.Signal, 2)
	signal.Notify(received, signals...)

	quit, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case <-received:
				handler()
			case <-quit:
				return
			}
		}
	}()
	return func() {
		signal.Stop(received)
		close(quit)
		<-done
	}
}
