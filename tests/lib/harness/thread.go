package harness

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// threadSource starts a thread that accepts all signals, as numpy does when PL/Python imports it.
const threadSource = `
#include <pthread.h>
#include <unistd.h>
static void *idle(void *arg) { for (;;) pause(); }
__attribute__((constructor)) static void load(void) { pthread_t thread; pthread_create(&thread, 0, idle, 0); }
`

// StartThread returns a statement that gives a superuser's session a second thread.
//
// The statement loads a library that is no module of PostgreSQL, so that it suits every version. The server rejects it,
// but the library has been initialized by then, and can't be unloaded.
func StartThread(t testing.TB) string {
	t.Helper()
	library := filepath.Join(t.TempDir(), "thread.so")
	// It uses the server's C library, which may be older than this machine's.
	compile := exec.Command("cc", "-shared", "-fPIC", "-nostdlib", "-Wl,-z,nodelete", "-o", library, "-x", "c", "-")
	compile.Stdin = strings.NewReader(threadSource)
	if output, err := compile.CombinedOutput(); err != nil {
		t.Fatalf("compile the library with a thread: %v: %s", err, output)
	}

	return `do $$ begin
		begin load '` + library + `'; exception when internal_error then end;
		assert (select count(*) > 1 from pg_ls_dir('/proc/self/task')), 'the session has only one thread';
	end $$`
}
