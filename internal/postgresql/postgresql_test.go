package postgresql

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"stolon/internal/postgresql/conf"
	"stolon/internal/postgresql/wal"
)

func TestNewNamesTheFieldAtFault(t *testing.T) {
	good := Options{DataDir: "/x/postgres", Port: "5432", Superuser: "su"}
	for field, edit := range map[string]func(*Options){
		"":          func(o *Options) {},
		"DataDir":   func(o *Options) { o.DataDir = "postgres" },
		"port":      func(o *Options) { o.Port = "54a" },
		"Superuser": func(o *Options) { o.Superuser = "" },
	} {
		o := good
		edit(&o)
		_, err := New(o)
		if (err == nil) != (field == "") || err != nil && !strings.Contains(err.Error(), field) {
			t.Errorf("New(%+v) = %v, want an error about %q", o, err, field)
		}
	}
}

// controlFile is the beginning of a pg_control.
func controlFile(version, state uint32, checkpoint wal.LSN, timeline uint32) []byte {
	b := make([]byte, 8192)
	order := binary.NativeEndian
	order.PutUint64(b, 7654321098765432109)
	order.PutUint32(b[8:], version)
	order.PutUint32(b[16:], state)
	order.PutUint64(b[24:], 1700000000)
	order.PutUint64(b[32:], uint64(checkpoint))
	order.PutUint64(b[40:], uint64(checkpoint)&^0xFFF)
	order.PutUint32(b[48:], timeline)
	return b
}

func TestParseControl(t *testing.T) {
	for n, want := range map[uint32]ControlState{
		0: OtherControlState, 1: ShutDown, 2: ShutDownInRecovery, 3: OtherControlState,
		4: InCrashRecovery, 5: InArchiveRecovery, 6: InProduction, 7: OtherControlState,
	} {
		got, err := parseControl(controlFile(1300, n, 0x16B374D848, 3))
		if want := (control{"7654321098765432109", want, time.Unix(1700000000, 0), 0x16B374D848, 3, 0x16B374D000}); err != nil || got != want {
			t.Errorf("parseControl of state %d = %+v, %v, want %+v", n, got, err, want)
		}
	}
	for _, version := range []uint32{0, 1201, 2000} {
		if got, err := parseControl(controlFile(version, 1, 0, 1)); err == nil {
			t.Errorf("parseControl of version %d = %+v, want an error", version, got)
		}
	}
}

func FuzzParseControl(f *testing.F) {
	f.Add(controlFile(1300, 1, 1, 1)[:100])
	f.Fuzz(func(t *testing.T, b []byte) {
		if c, err := parseControl(b); err == nil && c.systemID == "" {
			t.Errorf("parseControl(%x) = %+v", b, c)
		}
	})
}

func TestParsePostmasterFile(t *testing.T) {
	whole := "4711\n/data\n1700000000\n5432\n/tmp\n127.0.0.1\n 1234 5\nready   \n"
	tests := []struct {
		name, text string
		want       postmasterFile
	}{
		{"whole", whole, postmasterFile{4711, "127.0.0.1", "5432", "/tmp", "ready"}},
		{"before it listens", "4711\n/data\n1700000000\n5432\n/tmp\n", postmasterFile{pid: 4711}},
		{"half a number", "47", postmasterFile{}},
		{"empty", "", postmasterFile{}},
		{"single-user server", "-4711\n/data\n", postmasterFile{pid: -4711}},
		{"rubbish", "x\n\n\n", postmasterFile{}},
		{"a number that is none", "99999999999\n/data\n", postmasterFile{}},
	}
	for _, tt := range tests {
		if got := parsePostmasterFile(tt.text); got != tt.want {
			t.Errorf("%s: parsePostmasterFile(%q) = %+v, want %+v", tt.name, tt.text, got, tt.want)
		}
	}
}

func FuzzParsePostmasterFile(f *testing.F) {
	f.Add("4711\n/data\n1700000000\n5432\n/tmp\n127.0.0.1\n 1234 5\nready   \n")
	f.Fuzz(func(t *testing.T, text string) { parsePostmasterFile(text) })
}

// dataDir makes what looks like a data directory, in state.
func dataDir(t *testing.T, dir string, state uint32) {
	t.Helper()
	for _, part := range parts {
		path := filepath.Join(dir, part)
		must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		switch part {
		case "PG_VERSION":
			must(t, os.WriteFile(path, []byte("15\n"), 0o600))
		case "global/pg_control":
			must(t, os.WriteFile(path, controlFile(1300, state, 0x2000028, 1), 0o600))
		default:
			must(t, os.MkdirAll(path, 0o700))
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func instance(t *testing.T) *Instance {
	t.Helper()
	i, err := New(Options{DataDir: filepath.Join(t.TempDir(), "postgres"), Port: "5432", Superuser: "su", BinDir: "/nowhere"})
	must(t, err)
	return i
}

func TestLook(t *testing.T) {
	ctx := context.Background()
	i := instance(t)
	look := func() DataDirStatus {
		t.Helper()
		l, err := i.Inspect(ctx)
		must(t, err)
		return l
	}
	if got := look(); got != (DataDirStatus{}) {
		t.Errorf("DataDirStatus at nothing = %+v", got)
	}
	dataDir(t, i.o.DataDir, 2)
	must(t, os.WriteFile(filepath.Join(i.o.DataDir, "standby.signal"), nil, 0o600))
	want := DataDirStatus{Initialized: true, MajorVersion: 15, SystemID: "7654321098765432109", State: ShutDownInRecovery, StateTime: time.Unix(1700000000, 0),
		Checkpoint: 0x2000028, CheckpointTimeline: 1, StandbySignal: true}
	if got := look(); got != want {
		t.Errorf("DataDirStatus = %+v, want %+v", got, want)
	}
	// The number in a postmaster.pid that was left behind may be anybody's.
	must(t, os.WriteFile(filepath.Join(i.o.DataDir, "postmaster.pid"), []byte("1\n"+i.o.DataDir+"\n"), 0o600))
	if got := look(); got.Running {
		t.Errorf("DataDirStatus with another process under the postmaster's number = %+v", got)
	}
	// One that has ended keeps PostgreSQL from starting until its parent looks.
	child := exec.Command("true")
	must(t, child.Start())
	defer child.Wait()
	must(t, os.WriteFile(filepath.Join(i.o.DataDir, "postmaster.pid"), fmt.Appendf(nil, "%d\n%s\n", child.Process.Pid, i.o.DataDir), 0o600))
	must(t, unix.Waitid(unix.P_PID, child.Process.Pid, nil, unix.WEXITED|unix.WNOWAIT, nil)) // it has ended
	if got := look(); got.Running || got.ZombiePID != child.Process.Pid {
		t.Errorf("DataDirStatus with a zombie, %d = %+v", child.Process.Pid, got)
	}
	must(t, child.Wait())
	if got := look(); got != want {
		t.Errorf("DataDirStatus after that = %+v, want %+v", got, want)
	}
	control := filepath.Join(i.o.DataDir, "global/pg_control")
	must(t, os.Truncate(control, 10))
	if got := look(); got != (DataDirStatus{Damaged: control + ": damaged: it is too short"}) {
		t.Errorf("DataDirStatus at a damaged data directory = %+v", got)
	}
	must(t, os.Remove(filepath.Join(i.o.DataDir, "pg_xact")))
	if got := look(); got.Initialized {
		t.Errorf("DataDirStatus at an incomplete data directory = %+v", got)
	}
}

func TestSignalFilesMatchTheConfig(t *testing.T) {
	tests := []struct {
		name             string
		recovery         *conf.Recovery
		standby, recover bool
	}{
		{"primary", nil, false, false},
		{"standby", &conf.Recovery{Standby: true}, true, false},
		{"recovery", &conf.Recovery{}, false, true},
	}
	for _, before := range tests {
		for _, tt := range tests {
			t.Run(before.name+" to "+tt.name, func(t *testing.T) {
				i := instance(t)
				dataDir(t, i.o.DataDir, 1)
				must(t, i.writeStartFiles(conf.Config{Recovery: before.recovery}, false, 15))
				must(t, i.writeStartFiles(conf.Config{Recovery: tt.recovery}, false, 15))
				l, err := readDataDir(i.o.DataDir)
				must(t, err)
				if l.StandbySignal != tt.standby || l.RecoverySignal != tt.recover {
					t.Errorf("standby.signal %t, recovery.signal %t", l.StandbySignal, l.RecoverySignal)
				}
			})
		}
	}
}

func TestPrepareWritesTheFilesOf017(t *testing.T) {
	i := instance(t)
	dataDir(t, i.o.DataDir, 1)
	c := conf.Config{Parameters: map[string]string{"port": "5432"}, HBA: []string{"local all all trust"}}
	read := func(name string) string {
		t.Helper()
		fi, err := os.Lstat(filepath.Join(i.o.DataDir, name))
		must(t, err)
		if fi.Mode() != 0o600 {
			t.Errorf("mode of %s is %v", name, fi.Mode())
		}
		b, err := os.ReadFile(filepath.Join(i.o.DataDir, name))
		must(t, err)
		return string(b)
	}
	must(t, i.writeStartFiles(c, true, 15))
	if got, want := read(firstConf), "port = '5432'\n"; got != want {
		t.Errorf("first configuration without another = %q, want %q", got, want)
	}
	must(t, i.writeStartFiles(c, false, 15))
	must(t, i.writeStartFiles(c, true, 15))
	if got, want := read(firstConf), "include 'postgresql.conf'\nport = '5432'\n"; got != want {
		t.Errorf("first configuration = %q, want %q", got, want)
	}
	if got, want := read("postgresql.conf"), "port = '5432'\n"; got != want {
		t.Errorf("postgresql.conf = %q, want %q", got, want)
	}
	if got, want := read("pg_hba.conf"), "local all all trust\n"; got != want {
		t.Errorf("pg_hba.conf = %q, want %q", got, want)
	}
	must(t, os.Remove(filepath.Join(i.o.DataDir, "postgresql.auto.conf")))
	must(t, os.WriteFile(filepath.Join(i.o.DataDir, "postgresql.auto.conf"), []byte("port = 1"), 0o600))
	must(t, i.writeStartFiles(c, false, 15))
	if to, err := os.Readlink(filepath.Join(i.o.DataDir, "postgresql.auto.conf")); err != nil || to != "/dev/null" {
		t.Errorf("postgresql.auto.conf leads to %q, %v", to, err)
	}
	must(t, i.writeStartFiles(c, false, 17))
	if got := read("postgresql.auto.conf"); got != setsNothing {
		t.Errorf("postgresql.auto.conf of PostgreSQL 17 has %q", got)
	}
	if left, _ := filepath.Glob(filepath.Join(i.o.DataDir, "*.tmp*")); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

func TestAStandbysDataDoesNotStartAsPrimary(t *testing.T) {
	for state, name := range map[uint32]ControlState{2: ShutDownInRecovery, 5: InArchiveRecovery} {
		i := instance(t)
		dataDir(t, i.o.DataDir, state)
		must(t, os.WriteFile(filepath.Join(i.o.DataDir, "standby.signal"), nil, 0o600))
		err := i.Start(context.Background(), conf.Config{}, false)
		if err == nil || !strings.Contains(err.Error(), "promote") {
			t.Errorf("%s: Start = %v", name, err)
		}
		if !exists(filepath.Join(i.o.DataDir, "standby.signal")) {
			t.Errorf("%s: standby.signal is gone", name)
		}
	}
}

func TestNothingThatWasSetAsideIsReplaced(t *testing.T) {
	ctx := context.Background()
	i := instance(t)
	setAside := func(note, want string) {
		t.Helper()
		name, err := i.SetAside(ctx, note)
		must(t, err)
		if name != want || exists(i.o.DataDir) {
			t.Errorf("SetAside = %q, want %q; the data directory is there: %t", name, want, exists(i.o.DataDir))
		}
	}
	setAside("nothing there", "")
	must(t, os.MkdirAll(i.o.DataDir, 0o700))
	setAside("empty", "")

	// Data that lacks a part may be all that is left.
	dataDir(t, i.o.DataDir, 1)
	setAside("first", "postgres.aside")
	must(t, os.MkdirAll(filepath.Join(i.o.DataDir, "base"), 0o700))
	setAside("damaged", "postgres.aside.2")
	dataDir(t, i.o.DataDir, 1)
	setAside("third", "postgres.aside.3")
	must(t, i.DropAside(ctx, "postgres.aside.2"))
	must(t, i.DropAside(ctx, "postgres.aside.2"))
	dataDir(t, i.o.DataDir, 1)
	setAside("fourth", "postgres.aside.4")

	// What an initdb or a restore left that was interrupted is no data; what a
	// person has put in its place is.
	must(t, i.markIncomplete())
	must(t, os.WriteFile(filepath.Join(i.o.DataDir, "PG_VERSION"), nil, 0o600))
	setAside("half", "")
	must(t, i.markIncomplete())
	must(t, os.Rename(i.o.DataDir, i.beside("half")))
	must(t, os.Rename(i.beside("postgres.aside.3"), i.o.DataDir))
	setAside("back", "postgres.aside.5")
	must(t, os.Remove(i.beside("half")))

	asides, err := i.Asides(ctx)
	must(t, err)
	want := []Aside{{"postgres.aside", "first"}, {"postgres.aside.4", "fourth"}, {"postgres.aside.5", "back"}}
	if !slices.Equal(asides, want) {
		t.Errorf("Asides = %q, want %q", asides, want)
	}
	for _, a := range asides {
		must(t, i.DropAside(ctx, a.Name))
	}
	if err := i.DropAside(ctx, "postgres"); err == nil {
		t.Error("DropAside takes any name")
	}
	must(t, i.markComplete())
	if left, _ := filepath.Glob(i.o.DataDir + "*"); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

// An operator puts data where a restore has failed, or was interrupted.
func TestDataPutWhereARestoreEndedIsKept(t *testing.T) {
	ctx := context.Background()
	i := instance(t)
	if err := i.Restore(ctx, "mkdir %d/base; exit 1", nil); err == nil || exists(i.incompleteFile()) {
		t.Fatalf("Restore = %v; noted as unfinished: %t", err, exists(i.incompleteFile()))
	}
	dataDir(t, i.o.DataDir, 1)
	if name, err := i.SetAside(ctx, "failed"); name != "postgres.aside" || err != nil {
		t.Errorf("after a failed restore SetAside = %q, %v", name, err)
	}
	must(t, i.markIncomplete())
	dataDir(t, i.o.DataDir, 1)
	if err := i.Start(ctx, conf.Config{}, true); err == nil { // there is no program
		t.Fatal("postgres starts")
	}
	if name, err := i.SetAside(ctx, "interrupted"); name != "postgres.aside.2" || err != nil {
		t.Errorf("after a start SetAside = %q, %v", name, err)
	}
	// The number of a removed directory's inode is soon that of a new one.
	for n := range 5 {
		must(t, i.markIncomplete())
		awaitNextTick(t, i.o.DataDir)
		must(t, os.RemoveAll(i.o.DataDir))
		dataDir(t, i.o.DataDir, 1)
		if name, err := i.SetAside(ctx, "put there"); name != fmt.Sprintf("postgres.aside.%d", 3+n) || err != nil {
			t.Fatalf("of data that replaced the remains of a restore SetAside = %q, %v", name, err)
		}
	}
}

// An operator restores a backup by hand, as the keeper's own command fails.
func TestARestoreDeletesNoDataThatWasPutThere(t *testing.T) {
	ctx := context.Background()
	i := instance(t)
	for n := range 2 {
		if err := i.Restore(ctx, "exit 1", nil); err == nil {
			t.Fatal("Restore succeeds")
		}
		asides, err := i.Asides(ctx)
		if err != nil || len(asides) != n {
			t.Fatalf("set aside are %q, %v, want %d", asides, err, n)
		}
		dataDir(t, i.o.DataDir, 1)
	}
}

// awaitNextTick returns when a new file would be younger than path.
func awaitNextTick(t *testing.T, path string) {
	t.Helper()
	then, err := os.Stat(path)
	must(t, err)
	for now := then; !now.ModTime().After(then.ModTime()); {
		probe := filepath.Join(t.TempDir(), "probe")
		must(t, os.WriteFile(probe, nil, 0o600))
		now, err = os.Stat(probe)
		must(t, err)
	}
}

func TestWhatAnEndedRestoreHasLeftGoesBeforeNewData(t *testing.T) {
	i := instance(t)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	err := i.Restore(ctx, "echo 1 >%d/file; echo begun; exec sleep 600", func(string) { cancel() })
	if !errors.Is(err, context.Canceled) {
		t.Fatalf("Restore = %v", err)
	}
	if name, err := i.SetAside(context.Background(), ""); name != "" || err != nil {
		t.Errorf("SetAside = %q, %v", name, err)
	}
	if left, _ := filepath.Glob(i.o.DataDir + "*"); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

func TestInitDBRefusesADirectoryWithSomethingInIt(t *testing.T) {
	i := instance(t)
	must(t, os.MkdirAll(filepath.Join(i.o.DataDir, "base"), 0o700))
	if err := i.InitDB(context.Background(), InitDBOptions{Superuser: "su"}); err == nil || !strings.Contains(err.Error(), "not empty") {
		t.Errorf("InitDB = %v", err)
	}
	if !exists(filepath.Join(i.o.DataDir, "base")) {
		t.Error("InitDB removed what was there")
	}
}

func walDirWith(t *testing.T, i *Instance, files map[string]string) walFiles {
	t.Helper()
	must(t, os.MkdirAll(i.walDir(), 0o700))
	for name, text := range files {
		must(t, os.WriteFile(filepath.Join(i.walDir(), name), []byte(text), 0o600))
	}
	f, err := readWALDir(i.walDir(), 16<<20)
	must(t, err)
	return f
}

func TestTimelineOfAStandbyInItsFiles(t *testing.T) {
	i := instance(t)
	files := walDirWith(t, i, map[string]string{
		"000000010000000000000002": "", "000000010000000000000003": "", "000000010000000000000004": "",
		"000000020000000000000003": "", "000000020000000000000004": "",
		"00000009000000000000000F":         "", // no history: not a timeline that this server knows
		"00000002.history":                 "1\t0/3000100\tno recovery target specified\n",
		"000000020000000000000003.partial": "", "archive_status": "",
	})
	for pos, want := range map[wal.LSN]uint64{
		0:         0,
		0x2000100: 1,
		0x3000000: 1,
		0x3000100: 1, // at the switch it has nothing of timeline 2 yet
		0x3000101: 2,
		0x4000000: 2,
		0x4000100: 2,
		0x5000001: 0, // no such segment
		0xF000100: 0,
	} {
		if got, err := i.timelineInFiles(files, pos); err != nil || got != want {
			t.Errorf("timelineInFiles(%v) = %d, %v, want %d", pos, got, err, want)
		}
	}
	if got, want := files.oldestSegment(), "000000010000000000000002"; got != want {
		t.Errorf("oldest = %q, want %q", got, want)
	}
	if got := (walFiles{}).oldestSegment(); got != "" {
		t.Errorf("oldest of none = %q", got)
	}
}

func TestHistoryOfATimeline(t *testing.T) {
	i := instance(t)
	walDirWith(t, i, map[string]string{"00000004.history": "1\t0/10\ta\n2\t0/20\tb\n3\t0/30\tc\n"})
	got, err := i.readHistory(4)
	if err != nil || len(got) != 3 || got[0].TimelineID != 1 || got[2].SwitchPoint != 0x30 || got[2].Reason != "c" {
		t.Errorf("history(4) = %+v, %v", got, err)
	}
	if got, err := i.readHistory(1); got != nil || err != nil {
		t.Errorf("history(1) = %v, %v", got, err)
	}
	if got, err := i.readHistory(3); got != nil || err == nil {
		t.Errorf("history without a file = %v, %v", got, err)
	}
}

func TestProgramsGetNoSettingsThatLeadElsewhere(t *testing.T) {
	t.Setenv("PGHOST", "elsewhere")
	t.Setenv("PGDATA", "/elsewhere")
	t.Setenv("PGSSLROOTCERT", "/ca")
	t.Setenv("PGBACKREST_REPO1_PATH", "/backup")
	t.Setenv("STKEEPER_STORE_PASSWORD", "topsecret")
	t.Setenv("STOLON_STORE_PASSWORD", "topsecret")
	t.Setenv("STKEEPER_STORE_PASSWORD_FILE", "/password")
	t.Setenv("PG_OOM_ADJUST_FILE", "/proc/self/oom_score_adj")
	users := userEnvironment()
	if !slices.Contains(users, "PGHOST=elsewhere") || slices.Contains(users, "STOLON_STORE_PASSWORD=topsecret") {
		t.Errorf("users' commands get %v", users)
	}
	env := toolEnvironment()
	if slices.Contains(env, "PGHOST=elsewhere") || slices.Contains(env, "PGDATA=/elsewhere") {
		t.Errorf("environment has %v", env)
	}
	if slices.Contains(env, "STKEEPER_STORE_PASSWORD=topsecret") || slices.Contains(env, "STOLON_STORE_PASSWORD=topsecret") {
		t.Error("environment has the keeper's password")
	}
	for _, want := range []string{"PGSSLROOTCERT=/ca", "PGBACKREST_REPO1_PATH=/backup", "STKEEPER_STORE_PASSWORD_FILE=/password", "PG_OOM_ADJUST_FILE=/proc/self/oom_score_adj"} {
		if !slices.Contains(env, want) {
			t.Errorf("environment lacks %s", want)
		}
	}
}

// shell is an instance whose programs are scripts.
func shell(t *testing.T, name, script string) *Instance {
	t.Helper()
	i := instance(t)
	i.o.BinDir = t.TempDir()
	must(t, os.WriteFile(filepath.Join(i.o.BinDir, name), []byte("#!/bin/sh\n"+script), 0o700))
	return i
}

func TestAProgramReadsItsSecretFromMemory(t *testing.T) {
	i := shell(t, "p", `cat /proc/self/fd/3; cat /proc/self/fd/3; stat -L -c %a:%F /proc/self/fd/3; echo "$0 $@"`)
	var lines []string
	err := i.run(context.Background(), program{name: "p", args: []string{"x"}, secret: "s3cret\n", line: func(l string) { lines = append(lines, l) }})
	want := []string{"s3cret", "s3cret", "600:regular file", filepath.Join(i.o.BinDir, "p") + " x"}
	if err != nil || !slices.Equal(lines, want) {
		t.Errorf("run = %v, told %q, want %q", err, lines, want)
	}
}

func TestAProgramsErrorTellsItsLastLinesWithoutSecrets(t *testing.T) {
	i := shell(t, "p", `printf 'one\rtwo\n'; echo "STATEMENT:  ALTER USER x PASSWORD 's3cret'"; echo "+ PGPASSWORD=s3cret three" >&2; exit 3`)
	err := i.run(context.Background(), program{name: "p"})
	if want := "p: exit status 3: one; two; + PGPASSWORD=*** three"; err == nil || err.Error() != want {
		t.Errorf("run = %v, want %s", err, want)
	}
}

func TestAProgramEndsWithItsContextAndTakesItsChildrenAlong(t *testing.T) {
	i := shell(t, "p", "sleep 600 & echo $!; wait")
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	began := time.Now()
	var child string
	err := i.run(ctx, program{name: "p", line: func(l string) { child = l; cancel() }})
	if !errors.Is(err, context.Canceled) || time.Since(began) > 4*time.Second {
		t.Errorf("run = %v after %v", err, time.Since(began))
	}
	for deadline := time.Now().Add(5 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		stat, err := os.ReadFile("/proc/" + child + "/stat")
		if err != nil || strings.Contains(string(stat), ") Z ") {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("child %s lives on: %s", child, stat)
		}
	}
}

func TestPasswordsWithLineBreaksAreRefused(t *testing.T) {
	if _, err := (Source{User: "u", Password: "a\nb"}).passfile(); err == nil {
		t.Error("passfile takes a password with a line break")
	}
	if got, err := (Source{Host: "h", Port: "1", User: "u", Password: `a:\`}).passfile(); err != nil || got != `h:1:*:u:a\:\\`+"\n" {
		t.Errorf("passfile = %q, %v", got, err)
	}
	if c := (Source{Host: "h", Port: "1", User: "u", Password: "s3cret"}).conninfo("postgres"); strings.Contains(c, "s3cret") {
		t.Errorf("conninfo = %q", c)
	}
}
