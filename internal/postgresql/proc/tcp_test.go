package proc

import (
	"io"
	"net"
	"os"
	"os/exec"
	"testing"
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
	if got := traffic[owner.Process.Pid]; err != nil || got.Segments-got.Lost != segments || got.RoundTrip == 0 {
		t.Errorf("TCPTraffic = %+v, %v, want %d segments and a round trip", traffic, err, segments)
	}
}
