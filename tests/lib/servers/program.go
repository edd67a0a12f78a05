package servers

import (
	"path/filepath"
	"testing"
)

// A Program is a server process that this package has no specific support for.
type Program struct{ process }

// StartProgram starts a command line and appends its output to the file log. It doesn't wait until
// the program serves. The program ends with the test, and the end of its log is shown if the test fails.
func StartProgram(t testing.TB, log string, args ...string) *Program {
	t.Helper()
	p := &Program{process{t: t, name: filepath.Base(log), log: log, args: args}}
	p.run()
	return p
}

// StartProgramAt is like StartProgram, at a given place and with a temporary log.
func StartProgramAt(t testing.TB, at Place, args ...string) *Program {
	t.Helper()
	p := &Program{process{t: t, at: at, name: args[0], log: filepath.Join(t.TempDir(), "log"), args: args}}
	p.run()
	return p
}

// Restart kills the program if it is running, and starts it again with the same arguments.
func (p *Program) Restart() {
	p.t.Helper()
	p.Kill()
	p.start()
}
