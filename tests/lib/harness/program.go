package harness

import "path/filepath"

// UseProgramIn makes the next start run the program of the same name in dir, such as that of another release.
func (p *Process) UseProgramIn(dir string) { p.bin = filepath.Join(dir, filepath.Base(p.bin)) }
