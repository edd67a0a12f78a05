package daemon

import (
	"context"
	"io"
	"net"
	"os"
	"strconv"
	"time"

	"go.uber.org/zap"
)

const (
	pollInterval = 250 * time.Millisecond
	// writeTimeout keeps an unresponsive service manager from blocking the shutdown.
	writeTimeout = time.Second
)

// healthReporter is the state of a daemon's loops.
type healthReporter interface {
	// Waiting returns what the daemon is waiting for, or "" if it is ready.
	Waiting() string
	// Stalled returns the names of the loops that make no progress.
	Stalled() []string
}

// systemdNotifier sends notifications to the service manager. The zero value sends none.
type systemdNotifier struct {
	socket   string
	watchdog time.Duration // 0 if disabled
}

// systemdFromEnv returns the notifier that the environment describes. It unsets those variables, because PostgreSQL
// would otherwise inherit them and send notifications in the keeper's name.
func systemdFromEnv() systemdNotifier {
	n := systemdNotifier{socket: os.Getenv("NOTIFY_SOCKET")}
	if pid := os.Getenv("WATCHDOG_PID"); pid == "" || pid == strconv.Itoa(os.Getpid()) {
		usec, _ := strconv.ParseInt(os.Getenv("WATCHDOG_USEC"), 10, 64) // unset or invalid disables it
		n.watchdog = max(0, time.Duration(usec)*time.Microsecond)
	}

	for _, name := range []string{"NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"} {
		_ = os.Unsetenv(name) // fails only for an invalid name
	}
	return n
}

// Run reports each change of h, and sends watchdog keep-alives as long as no loop is stalled.
// When ctx ends it reports that the daemon is stopping, which also disables the watchdog.
func (n systemdNotifier) Run(ctx context.Context, h healthReporter, log *zap.Logger) {
	if n.socket == "" {
		return
	}
	conn, err := net.Dial("unixgram", n.socket)
	if err != nil {
		log.Warn("cannot notify systemd; it will consider this process hung", zap.Error(err))
		return
	}
	defer conn.Close()

	// Errors are ignored: the next message supersedes a lost one.
	send := func(message string) {
		_ = conn.SetWriteDeadline(time.Now().Add(writeTimeout))
		_, _ = io.WriteString(conn, message)
	}

	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	var (
		sentReady     bool
		lastStatus    string
		lastKeepAlive time.Time
	)
	for {
		waiting, alive := h.Waiting(), len(h.Stalled()) == 0
		if waiting == "" && !sentReady {
			sentReady = true
			send("READY=1")
		}

		status := "Ready"
		if waiting != "" {
			status = "Not ready: " + waiting
		}
		if status != lastStatus {
			lastStatus = status
			send("STATUS=" + status)
		}

		if n.watchdog > 0 && alive && time.Since(lastKeepAlive) >= n.watchdog/4 {
			lastKeepAlive = time.Now()
			send("WATCHDOG=1")
		}

		select {
		case <-ctx.Done():
			send("STOPPING=1\nSTATUS=Stopping")
			return
		case <-ticker.C:
		}
	}
}
