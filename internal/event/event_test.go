package event

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
)

func TestProblemsSelectsWhatNeedsAnOperator(t *testing.T) {
	tests := []struct {
		event Event
		want  string // "" if it is not a problem
	}{
		{Event{Code: NoEligibleMasters, Keeper: "k1", Why: "all are dead"}, "no eligible masters (k1): all are dead"},
		{Event{Code: FenceOverdue, Proxy: "p1"}, FenceOverdue.Text() + " (p1): " + FenceOverdue.Definition().Detail},
		{Event{Code: ProxySilent, Proxy: "p1"}, ProxySilent.Text() + " (p1)"},
		{Event{Level: Error, Message: "only logged"}, ""},
		{Event{Code: MasterFailed}, ""},
	}
	for _, tt := range tests {
		var want []Problem
		if tt.want != "" {
			want = []Problem{{Code: tt.event.Code, Text: tt.want}}
		}
		sameCodeAndText := func(a, b Problem) bool { return a.Code == b.Code && a.Text == b.Text }
		if got := Problems([]Event{tt.event}); !slices.EqualFunc(got, want, sameCodeAndText) {
			t.Errorf("Problems(%+v) = %+v, want %+v", tt.event, got, want)
		}
	}
}

func TestCommandsAreDataAndNotPartOfTheText(t *testing.T) {
	own := Action{Do: "try this first", Command: "stolonctl status"}
	p := Event{Code: StoreContradictsData, Keeper: "k2", Remedy: []Action{own}}.Problem()

	var got []string
	for _, a := range p.Remedy {
		got = append(got, a.Command)
	}
	want := []string{
		"stolonctl status",
		"",
		RestoreCommand,
		`stolonctl init --patch '{"initMode":"existing","existingConfig":{"keeperUID":"k2"}}'`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("commands = %q, want %q", got, want)
	}
	if strings.Contains(p.Text, "stolonctl") {
		t.Errorf("text = %q, want no command in it", p.Text)
	}
}

func TestArgumentsAreNotExpandedAgain(t *testing.T) {
	got := KeeperRefuses.Problem("{reason}", "{keeper}").Text
	if want := "keeper {reason}: {keeper}"; got != want {
		t.Errorf("text = %q, want %q", got, want)
	}
}

func TestProblemHasOneOfThreeSeverities(t *testing.T) {
	for code, want := range map[Code]Severity{
		ProxySilent:       Warning, // logged at debug level
		ForeignData:       Warning, // logged at error level
		Asynchronous:      Note,
		NoEligibleMasters: Critical,
	} {
		if got := code.Problem().Severity; got != want {
			t.Errorf("%s has severity %s, want %s", code, got, want)
		}
	}
}

func TestWithRemedyEndsWithTheCommand(t *testing.T) {
	got := WithRemedy("was it swapped?", []Action{{Do: "mount the disk"}, {Do: "start over", Command: "stolonctl init"}})
	if want := "was it swapped? Mount the disk. To start over: stolonctl init"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestProblemDecodesKnownAndUnknownCodes(t *testing.T) {
	current := DiskFails.Problem("k1", "/wal", "hangs")
	encoded, err := json.Marshal(current)
	if err != nil {
		t.Fatal(err)
	}

	for data, want := range map[string]Problem{
		string(encoded):                  current,
		`{"severity":"new","code":"xy"}`: {Severity: Warning, Code: "xy"},
	} {
		var got Problem
		if err := json.Unmarshal([]byte(data), &got); err != nil || !got.Equal(want) {
			t.Errorf("%s decodes to %+v, %v, want %+v", data, got, err, want)
		}
	}
}
