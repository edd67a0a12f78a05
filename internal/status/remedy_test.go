package status_test

import (
	"slices"
	"testing"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/status"
)

// supervise sets the supervisor that a keeper publishes.
func (s *fixture) supervise(uid string, by cluster.Supervisor) {
	s.editInfo(uid, func(info *cluster.KeeperInfo) { info.Supervisor = by })
}

func TestRemedyFitsTheSupervisorOfTheKeeper(t *testing.T) {
	for _, test := range []struct {
		supervisor cluster.Supervisor
		want       string
	}{
		{cluster.Supervisor{Kind: cluster.Systemd, Name: "db@main"}, "systemctl status db@main"},
		{cluster.Supervisor{Kind: cluster.Systemd, Name: "db; reboot"}, "systemctl status stolon-keeper"},
		{cluster.Supervisor{Kind: cluster.Container, Name: "0123456789ab"}, "docker ps --all --filter id=0123456789ab"},
		{cluster.Supervisor{Kind: cluster.Pod, Name: "db-2", Namespace: "shop"}, "kubectl -n shop get pod db-2 -o wide"},
		{cluster.Supervisor{Kind: cluster.Unsupervised}, "pgrep -a stolon-keeper"},
		{cluster.Supervisor{Kind: "of a later version"}, "pgrep -a stolon-keeper"},
	} {
		s := newFixture()
		s.supervise("keeper2", test.supervisor)
		s.silenceKeeper("keeper2", 30*time.Second)

		if got := firstCommand(t, s, event.KeeperGone); got != test.want {
			t.Errorf("%+v: command = %q, want %q", test.supervisor, got, test.want)
		}
	}
}

func TestProcessWithoutInfoIsAssumedToBeDeployedLikeTheOthers(t *testing.T) {
	s := newFixture()
	s.supervise("keeper0", cluster.Supervisor{Kind: cluster.Pod, Name: "db-0", Namespace: "shop"})
	s.Proxies = nil

	got := firstCommand(t, s, event.NoProxy)
	if want := "kubectl -n shop describe pod -l component=stolon-proxy"; got != want {
		t.Errorf("command = %q, want %q", got, want)
	}
}

func TestRemedyForPodsWithoutWritesAssumesNoEtcd(t *testing.T) {
	s := newFixture()
	s.supervise("keeper0", cluster.Supervisor{Kind: cluster.Pod, Name: "db-0", Namespace: "shop"})
	s.rejectWritesFor(32 * time.Second)

	problems := status.Build(s.Input).Problems
	if len(problems) == 0 || problems[0].Code != event.NoStoreWrites {
		t.Fatalf("problems = %+v, want %s", problems, event.NoStoreWrites)
	}
	want := "kubectl -n shop logs -l component=stolon-keeper --tail 200"
	if got := problems[0].Remedy[0].Command; got != want {
		t.Errorf("command = %q, want %q", got, want)
	}
}

// firstCommand returns the first command in the remedy of the problem with the code.
func firstCommand(t *testing.T, s *fixture, code event.Code) string {
	t.Helper()
	problems := status.Build(s.Input).Problems
	i := slices.IndexFunc(problems, func(p event.Problem) bool { return p.Code == code })
	if i < 0 {
		t.Fatalf("problems = %+v, want %s", problems, code)
	}
	return problems[i].Remedy[0].Command
}
