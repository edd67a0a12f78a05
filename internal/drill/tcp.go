package drill

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"strconv"
	"syscall"
	"time"

	"stolon/internal/postgresql/conninfo"
)

// newTCPDialer returns a dialer that applies libpq's TCP keywords.
func newTCPDialer(settings conninfo.Settings) (net.Dialer, error) {
	var invalid error
	number := func(keyword, fallback string) int {
		n, err := strconv.Atoi(cmp.Or(settings[keyword], fallback))
		if err != nil {
			invalid = fmt.Errorf("%s is not a number", keyword)
		}
		return n
	}

	dialer := net.Dialer{
		Timeout:   writeTimeout,
		KeepAlive: -1, // unless KeepAliveConfig enables it
		KeepAliveConfig: net.KeepAliveConfig{
			Enable:   number("keepalives", "1") != 0,
			Idle:     time.Duration(number("keepalives_idle", "0")) * time.Second,
			Interval: time.Duration(number("keepalives_interval", "0")) * time.Second,
			Count:    number("keepalives_count", "0"),
		},
	}

	userTimeout := number("tcp_user_timeout", "0")
	dialer.Control = func(network, _ string, c syscall.RawConn) (err error) {
		if network == "unix" {
			return nil
		}
		controlErr := c.Control(func(fd uintptr) { err = setUserTimeout(fd, userTimeout) })
		return errors.Join(controlErr, err)
	}
	return dialer, invalid
}
