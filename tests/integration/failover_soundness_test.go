//go:build integration

package integration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"stolon/internal/event"
	"stolon/tests/lib/harness"
	"stolon/tests/lib/servers"
)

// preload returns the variable with which PostgreSQL loads a library of this source.
func preload(t *testing.T, source string) string {
	t.Helper()
	harness.RequireProgram(t, "cc")
	library := filepath.Join(t.TempDir(), "machine.so")
	cc := exec.Command("cc", "-shared", "-fPIC", "-o", library, "-x", "c", "-")
	cc.Stdin = strings.NewReader(source)
	if out, err := cc.CombinedOutput(); err != nil {
		t.Fatalf("cc: %v: %s", err, out)
	}
	return "LD_PRELOAD=" + library
}

// otherICU returns the variable with which PostgreSQL reports another version of ICU's collations.
func otherICU(t *testing.T) string {
	t.Helper()
	var source strings.Builder
	for major := 60; major < 100; major++ { // ICU's symbols end with its major version
		fmt.Fprintf(&source, "void ucol_getVersion_%d(void *c, char *v) { v[0] = v[1] = v[2] = v[3] = 1; }\n", major)
	}
	return preload(t, source.String())
}

// without returns the variable with which PostgreSQL finds no file whose path contains the text. PostgreSQL may be
// linked against a glibc before 2.33, which has no fstatat, and in which stat is called __xstat.
func without(t *testing.T, text string) string {
	t.Helper()
	return preload(t, fmt.Sprintf(`
		#include <sys/syscall.h>
		extern char *strstr(const char *, const char *);
		extern long syscall(long, ...);
		static const char *visible(const char *path) { return strstr(path, %q) ? "/nonexistent" : path; }
		int open(const char *path, int flags, int mode) { return syscall(SYS_openat, -100, visible(path), flags, mode); }
		int stat(const char *path, void *result) { return syscall(SYS_newfstatat, -100, visible(path), result, 0); }
		int __xstat(int version, const char *path, void *result) { return stat(path, result); }`, text))
}

// withLocale returns the variable with which PostgreSQL has the locale xx_XX.utf8.
func withLocale(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for _, name := range []string{"xx_XX.utf8", "C.utf8"} {
		if err := os.CopyFS(filepath.Join(dir, name), os.DirFS("/usr/lib/locale/C.utf8")); err != nil {
			t.Fatal(err)
		}
	}
	return "LOCPATH=" + dir
}

func awaitOnlyInSync(t *testing.T, c *harness.Cluster, k *harness.Keeper) {
	t.Helper()
	harness.Await(t, waitTimeout, "only "+k.UID+" is in sync", func() (string, bool) {
		cd := c.Data()
		master := cd.Master()
		return harness.Summary(cd), len(master.Spec.SynchronousStandbys) == 1 && master.KnowsInSync(cd.DBOf(k.UID).UID)
	})
}

// Each standby becomes the synchronous one while there is no other, and has the higher priority.
func TestUnsoundStandbyIsAvoided(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name       string
		parameters map[string]string
		statements []string // the first one runs in postgres, and the others in shop
		machine    func(*testing.T) []string
		want       string
	}{
		{
			name:       "ICU",
			statements: []string{"create database shop", `create table names (name text collate "de-x-icu" primary key)`},
			machine:    func(t *testing.T) []string { return []string{otherICU(t)} },
			want:       "would give wrong results: it has other collations than the master (ICU 1.1.1.1",
		},
		{
			name:       "libc",
			statements: []string{"create database shop template template0 encoding utf8 locale 'xx_XX.utf8'"},
			machine: func(t *testing.T) []string {
				return []string{withLocale(t), preload(t, `const char *gnu_get_libc_version(void) { return "2.99"; }`)}
			},
			want: "would give wrong results: it has other collations than the master (libc 2.99",
		},
		{
			name:       "time zone",
			parameters: map[string]string{"timezone": "Asia/Kolkata"},
			machine:    func(t *testing.T) []string { return []string{without(t, "Kolkata")} },
			want:       "would give wrong results: it rejects timezone = Asia/Kolkata",
		},
		{
			name:       "time zone of a database",
			statements: []string{"create database shop", "alter database shop set timezone = 'Asia/Kolkata'"},
			machine:    func(t *testing.T) []string { return []string{without(t, "Kolkata")} },
			want:       "would give wrong results: it rejects timezone = Asia/Kolkata",
		},
		{
			name:       "library",
			parameters: map[string]string{"session_preload_libraries": "auto_explain"},
			machine:    func(t *testing.T) []string { return []string{without(t, "auto_explain")} },
			want:       "every login fails",
		},
		{
			name:       "library of a role",
			statements: []string{"create role app login; alter role app set session_preload_libraries = auto_explain"},
			machine:    func(t *testing.T) []string { return []string{without(t, "auto_explain")} },
			want:       "it can't load the library auto_explain",
		},
		{
			name:       "locale of a database",
			statements: []string{"create database shop template template0 encoding utf8 locale 'xx_XX.utf8'"},
			machine:    func(*testing.T) []string { return nil },
			want:       "it can't open database shop",
		},
		{
			name: "locale of a column",
			statements: []string{
				"create database shop template template0 encoding utf8",
				"create collation xx (locale = 'xx_XX.utf8'); create table names (name text collate xx)",
			},
			machine: func(*testing.T) []string { return nil },
			want:    "it can't use the locale xx in database shop",
		},
		{
			name:       "extension",
			statements: []string{"create database shop", "create extension hstore"},
			machine:    func(t *testing.T) []string { return []string{without(t, "hstore")} },
			want:       "it can't use the extension hstore in database shop",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			spec := harness.FastSpec(harness.Spec{
				"synchronousReplication": true, "minSynchronousStandbys": 0, "pgParameters": harness.Parameters(tt.parameters),
			})
			c := harness.Start(t, harness.Options{Keepers: 3, Proxies: 1, Spec: spec})
			master, standbys := c.Roles()
			sound, unsound := standbys[0], standbys[1]
			if strings.Contains(fmt.Sprint(tt.statements), "xx_XX") {
				master.Env, sound.Env = []string{withLocale(t)}, []string{withLocale(t)}
				master.Restart()
				c.AwaitHealthy(waitTimeout, 3)
				if harness.MajorVersion(t) < 15 {
					// Only a collation shows libc's version. initdb creates one for each locale that it finds.
					master.SQL().Query(`create collation "xx_XX" (locale = 'xx_XX.utf8')`)
				}
			}
			replicas := c.Proxies[0].SQL()
			replicas.Port = strconv.Itoa(servers.Port(t))
			restartWithHTTP(t, c.Proxies[0], "--replica-port="+replicas.Port)
			for i, statement := range tt.statements {
				master.SQL().With("dbname=" + []string{"postgres", "shop"}[i]).Query(statement)
			}
			c.AwaitCaughtUp(waitTimeout, master, standbys...)

			sound.Stop()
			unsound.Env, unsound.Flags = tt.machine(t), []string{"--priority=200"}
			unsound.Restart()
			c.AwaitProblem(waitTimeout, "status", tt.want)
			awaitOnlyInSync(t, c, unsound)
			c.WantCtl(1, tt.want, "switchover", "--yes")
			if out := c.Ctl("status", "--format=text"); strings.Contains(out, unsound.UID+" takes over") {
				t.Errorf("status promises a takeover:\n%s", out)
			}

			sound.Start()
			awaitOnlyInSync(t, c, sound)
			harness.Await(t, waitTimeout, "clients get "+sound.UID, func() (string, bool) {
				port, _ := replicas.Try(waitTimeout, "select inet_server_port()")
				return port, port == sound.Port
			})
			pinSession(t, replicas) // the next clients would get the standby with fewer sessions
			harness.Consistently(t, time.Second, "clients get "+sound.UID, func() (string, bool) {
				port := replicas.Query("select inet_server_port()")
				return port, port == sound.Port
			})

			c.WantCtl(1, tt.want, "switchover", "--yes", "--to", unsound.UID)
			master.KillBoth()
			c.AwaitMaster(2*waitTimeout, sound)
			awaitOnlyInSync(t, c, unsound)
			c.AwaitProblem(waitTimeout, "status", tt.want)
			c.Ctl("switchover", "--yes", "--force", "--to", unsound.UID)
			if got := c.Data().Master().Spec.KeeperUID; got != unsound.UID {
				t.Errorf("the master is %s, want %s", got, unsound.UID)
			}
		})
	}
}

func TestStandbyWithWrongResultsIsOnlyALastResort(t *testing.T) {
	t.Parallel()
	spec := harness.FastSpec(harness.Spec{
		"synchronousReplication": true, "minSynchronousStandbys": 0,
		"pgParameters": harness.Parameters(map[string]string{"timezone": "Asia/Kolkata"}),
	})
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1, Spec: spec})
	master, standbys := c.Roles()
	unsound := standbys[0]
	unsound.Env = []string{without(t, "Kolkata")}
	unsound.Restart()
	c.AwaitProblem(waitTimeout, "status", "would give wrong results")
	awaitOnlyInSync(t, c, unsound)
	w := harness.StartWriter(c.Proxies[0].SQL())
	w.AwaitRows(t, waitTimeout, 5)

	// Neither a stopping keeper nor a failover elects it, although every process that knew the master has restarted.
	master.Flags = []string{"--switchover-on-stop"}
	master.Restart()
	w.AwaitRowsSince(t, waitTimeout, time.Now(), 5)
	c.AwaitHeartbeats(waitTimeout, master, unsound)
	master.Stop()
	w.Stop()
	c.Sentinels[0].Stop()
	c.Sentinels[0].Start()
	unsound.Restart()
	c.AwaitProblem(2*waitTimeout, "status", "no eligible masters")
	harness.WantSameMaster(t, c, 2*time.Second)
	if got := c.Data().Master().Spec.KeeperUID; got != master.UID {
		t.Fatalf("the master is %s, want %s", got, master.UID)
	}

	c.Paste(waitTimeout, c.AwaitRemedy(waitTimeout, "status", "failkeeper --force"))
	c.AwaitMaster(waitTimeout, unsound)
	w.WantAll(t, unsound.SQL())
}

// A library disappears a moment before the switchover, so no periodic check has noticed that.
func TestSwitchoverOpensTheDatabasesOfItsTarget(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1})
	master, standbys := c.Roles()
	library := master.SQL().Query("select setting || '/auto_explain.so' from pg_config where name = 'PKGLIBDIR'")
	link := func(k *harness.Keeper) string { return filepath.Join(k.DataDir, "own.so") }
	install := func(k *harness.Keeper) {
		if err := os.Symlink(library, link(k)); err != nil {
			t.Fatal(err)
		}
	}
	install(master)
	master.SQL().Query("create database shop")
	master.SQL().Query("alter database shop set session_preload_libraries = '../own.so'")
	c.AwaitCaughtUp(waitTimeout, master, standbys...)

	c.WantCtl(1, "can't open database shop", "switchover", "--yes")
	install(standbys[0])
	c.AwaitResolved(waitTimeout, "status", event.StandbyCannotServe)
	c.Ctl("switchover", "--yes")
}

func TestOnlyADifferenceThatMattersMakesAStandbyUnsound(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Keepers: 2, Proxies: 1})
	master, standbys := c.Roles()

	// No data uses ICU, and the other faults concern both machines.
	master.SQL().Query("create database shop")
	master.SQL().With("dbname=shop").Query(`create extension citext; create extension hstore; create extension ltree;
		update pg_extension set extname = 'absent' where extname = 'citext';
		update pg_proc set probin = '$libdir/absent' where proname = 'hstore_in'`)
	master.SQL().Query("create database broken")
	master.SQL().Query("alter database broken set session_preload_libraries = absent")
	c.PatchWithoutWaiting(`{"pgParameters": {"timezone": "Asia/Nowhere"}}`)
	c.AwaitCaughtUp(waitTimeout, master, standbys...)
	standbys[0].Env = []string{otherICU(t)}
	standbys[0].Restart()

	c.AwaitProblem(waitTimeout, "status", "doesn't serve all clients: it can't open database broken")
	_, problems := c.AwaitProblem(waitTimeout, "doctor", "installed extensions: absent, hstore.")
	unsound := []event.Code{event.CollationMismatch, event.ParameterMismatch, event.StandbyCannotServe}
	if slices.ContainsFunc(problems, func(p event.Problem) bool { return slices.Contains(unsound, p.Code) }) {
		t.Errorf("doctor finds %v, want no unsound standby", problems)
	}
	c.AwaitCaughtUp(waitTimeout, master, standbys...)
	c.Ctl("switchover", "--yes")
}

func TestPreferredStandbyIsListed(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{
		Keepers: 3, Proxies: 1, Spec: harness.FastSpec(harness.Spec{"synchronousReplication": true}),
	})
	c.AwaitSynchronous(waitTimeout)
	master, standbys := c.Roles()
	preferred := standbys[1-slices.Index(standbys, c.SyncStandby())]
	w := harness.StartWriter(c.Proxies[0].SQL())

	preferred.Flags = []string{"--priority=200"}
	preferred.Restart()
	awaitOnlyInSync(t, c, preferred)
	generation := c.DB(master).Generation
	harness.Consistently(t, 4*time.Second, "the list stays", func() (string, bool) {
		return harness.Summary(c.Data()), c.DB(master).Generation == generation
	})

	master.KillBoth()
	c.AwaitMaster(waitTimeout, preferred)
	w.Stop()
	w.WantAll(t, preferred.SQL())
}
