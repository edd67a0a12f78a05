package drill

import (
	"cmp"
	"errors"
	"net"
	"strconv"
	"syscall"
	"time"
)

// takeTCPOptions removes libpq's TCP keywords from parameters, and returns a dialer that applies them. lib/pq would
// send these keywords to the server as parameters, and the server would refuse the login.
func takeTCPOptions(parameters map[string]string) (net.Dialer, error) {
	var invalid error
	take := func(keyword, fallback string) int {
		n, err := strconv.Atoi(cmp.Or(parameters[keyword], fallback))
		invalid = errors.Join(invalid, err)
		delete(parameters, keyword)
		return n
	}

	dialer := net.Dialer{
		Timeout:   writeTimeout,
		KeepAlive: -1, // unless KeepAliveConfig enables it
		KeepAliveConfig: net.KeepAliveConfig{
			Enable:   take("keepalives", "1") != 0,
			Idle:     time.Duration(take("keepalives_idle", "0")) * time.Second,
			Interval: time.Duration(take("keepalives_interval", "0")) * time.Second,
			Count:    take("keepalives_count", "0"),
		},
	}

	userTimeout := take("tcp_user_timeout", "0")
	dialer.Control = func(network, _ string, c syscall.RawConn) (err error) {
		if network == "unix" {
			return nil
		}
		controlErr := c.Control(func(fd uintptr) { err = setUserTimeout(fd, userTimeout) })
		return errors.Join(controlErr, err)
	}
	return dialer, invalid
}
