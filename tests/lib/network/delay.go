package network

import (
	"bytes"
	"encoding/binary"
	"errors"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// maxFrameSize fits a TCP segment that has not been divided yet (generic segmentation offload).
	maxFrameSize = 1 << 17
	// maxFramesInFlight is the capacity of one direction of a delayed link.
	maxFramesInFlight = 4096
)

// NewDistant is New for hosts with a round-trip time between them. The test itself is halfway between any two.
//
// The test's process delays the frames, because not every kernel has netem.
func NewDistant(t testing.TB, roundTrip time.Duration) *Network {
	t.Helper()
	n := New(t)
	n.roundTrip = roundTrip
	return n
}

// connectWithDelay creates the interface port, and copies the frames between it and the existing interface far.
func (n *Network) connectWithDelay(far, port string) {
	n.t.Helper()
	near := "to" + port
	n.run("ip", "link", "add", port, "type", "veth", "peer", "name", near)
	a, b := n.openPacketSocket(far), n.openPacketSocket(near)

	delay := n.roundTrip / 4 // a round trip passes two links in each direction
	var copies sync.WaitGroup
	copies.Go(func() { copyFrames(a, b, delay) })
	copies.Go(func() { copyFrames(b, a, delay) })
	n.t.Cleanup(func() {
		a.Close()
		b.Close()
		copies.Wait()
	})
}

// openPacketSocket sets an interface up, and returns a socket for all of its frames.
func (n *Network) openPacketSocket(name string) *os.File {
	n.t.Helper()
	n.run("ip", "link", "set", name, "arp", "off", "up") // or it would answer for the bridge's address
	link, err := net.InterfaceByName(name)
	if err != nil {
		n.t.Fatal(err)
	}
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		n.t.Fatalf("open a packet socket: %v", err)
	}

	allProtocols := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ALL))
	if err := errors.Join(
		unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_VNET_HDR, 1), // it carries the offloads along
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, maxFramesInFlight*maxFrameSize),
		unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: allProtocols, Ifindex: link.Index}),
	); err != nil {
		n.t.Fatalf("open a packet socket on %s: %v", name, err)
	}
	return os.NewFile(uintptr(fd), name)
}

// copyFrames writes each frame of src to dst after the delay, until src is closed.
func copyFrames(dst, src *os.File, delay time.Duration) {
	type frame struct {
		data []byte
		due  time.Time
	}
	frames := make(chan frame, maxFramesInFlight)
	var writer sync.WaitGroup
	writer.Go(func() {
		for f := range frames {
			time.Sleep(time.Until(f.due))
			_, _ = dst.Write(f.data) // a network may lose a frame
		}
	})
	defer writer.Wait()
	defer close(frames)

	buf := make([]byte, maxFrameSize)
	for {
		size, err := src.Read(buf)
		if errors.Is(err, os.ErrClosed) {
			return
		}
		if err == nil {
			frames <- frame{bytes.Clone(buf[:size]), time.Now().Add(delay)}
		}
	}
}
