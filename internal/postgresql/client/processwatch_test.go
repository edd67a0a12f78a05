package client

import (
	"os/exec"
	"testing"
	"time"

	"stolon/internal/postgresql"
)

func TestWALSenderExitIsDetected(t *testing.T) {
	var s senderWatch
	if s.anyExited([]postgresql.ReplicationRow{{PID: 1}}) != nil {
		t.Error("a WAL sender without a slot is watched")
	}
	var rows []postgresql.ReplicationRow
	var processes []*exec.Cmd
	for range 2 {
		p := exec.Command("sleep", "60")
		if err := p.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			_ = p.Process.Kill()
			_ = p.Wait()
		})
		processes, rows = append(processes, p), append(rows, postgresql.ReplicationRow{PID: p.Process.Pid, Slot: "stolon_db"})
	}
	for i, p := range processes {
		exited := s.anyExited(rows[i:])
		select {
		case <-exited:
			t.Fatalf("%d of 2 have exited, one more is reported", i)
		default:
		}
		if err := p.Process.Kill(); err != nil {
			t.Fatal(err)
		}
		select {
		case <-exited:
		case <-time.After(10 * time.Second):
			t.Fatalf("the exit of sender %d was not detected", i)
		}
	}
}
