package proc

import (
	"io"
	"net"
	"os"
	"os/exec"
	"testing"

	"github.com/vishvananda/netlink"
)

func TestTCPTrafficIsThatOfTheProcess(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	sender, err := net.DialTCP("tcp", nil, listener.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	defer sender.Close()
	receiver, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer receiver.Close()

	const segments = 3
	for range segments {
		if _, err := sender.Write([]byte{0}); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(receiver, make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
	}

	file, err := sender.File()
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	owner := exec.Command("sleep", "60")
	owner.ExtraFiles = []*os.File{file}
	if err := owner.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = owner.Process.Kill(); _ = owner.Wait() }()

	traffic, err := TCPTraffic([]int{owner.Process.Pid})
	if got := traffic[owner.Process.Pid]; err != nil || got.Segments < segments || got.Lost != 0 || got.RoundTrip == 0 {
		t.Errorf("TCPTraffic = %+v, %v, want %d segments, no loss and a round trip", traffic, err, segments)
	}
}

func TestNeedlessRetransmissionsAreNoLoss(t *testing.T) {
	for name, tt := range map[string]struct {
		info netlink.TCPInfo
		want uint32
	}{
		// Counted on a loopback connection whose receiver paused for up to a second after each read.
		"a slow receiver":           {netlink.TCPInfo{Data_segs_out: 97, Total_retrans: 11, Dsack_dups: 11}, 0},
		"outbound loss":             {netlink.TCPInfo{Data_segs_out: 97, Total_retrans: 11, Dsack_dups: 1}, 10},
		"inbound loss":              {netlink.TCPInfo{Data_segs_out: 97, Total_retrans: 2, Dsack_dups: 2, Rcv_ooopack: 9}, 9},
		"a network that duplicates": {netlink.TCPInfo{Data_segs_out: 97, Dsack_dups: 5}, 0},
	} {
		if got := trafficOf(tt.info).Lost; got != tt.want {
			t.Errorf("%s: Lost = %d, want %d", name, got, tt.want)
		}
	}
}
