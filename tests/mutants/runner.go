package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// storeConformanceTests are the tests of the stores that need real servers, which ./test mutants provides.
const storeConformanceTests = "^Test(Etcd|Consul)(Conformance|LostResponseIsNoConflict)$"

// runner runs mutants against tests.
type runner struct {
	options
	dir               string              // for the overlay and the test binaries
	overlay           string              // with all mutants
	simulationOverlay string              // with the runtime too
	dependents        map[string][]string // for each package, those whose tests import it

	mu       sync.Mutex
	programs map[string]*program // by package
}

// A program is the test binary of a package, with all mutants compiled in.
type program struct {
	prepare sync.Once
	err     error

	pkg   string // such as "./internal/keeper"
	path  string // "" if the package has no tests
	tests []unitTest
	seeds []seed // of the simulation
}

// runAll runs the mutants in parallel, until ctx ends.
func (r *runner) runAll(ctx context.Context, mutants []mutant) *summary {
	queue := make(chan mutant, len(mutants))
	for _, m := range mutants {
		queue <- m
	}
	close(queue)

	var s summary
	var mu sync.Mutex
	var wg sync.WaitGroup
	for range r.jobs {
		wg.Go(func() {
			for m := range queue {
				start := time.Now()
				o := r.run(ctx, m)
				if ctx.Err() != nil {
					return
				}
				mu.Lock()
				s.add(m, o, time.Since(start))
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	return &s
}

// run runs the tests that reach the mutant until one fails.
func (r *runner) run(ctx context.Context, m mutant) outcome {
	if !r.simulationOnly {
		packages := []string{"./" + path.Dir(m.file)}
		if !r.ownPackageOnly {
			packages = append(packages, r.dependents[packages[0]]...)
		}
		for _, pkg := range packages {
			if o := r.runUnitTests(ctx, m, pkg, "."); o != (outcome{}) {
				return o
			}
		}
		if strings.HasPrefix(m.file, "internal/store/") && os.Getenv("ETCD_BIN") != "" {
			return r.runUnitTests(ctx, m, "./tests/integration", storeConformanceTests, "-tags=integration")
		}
	}

	if r.seeds == 0 || m.equivalent != "" {
		return outcome{}
	}
	return r.runSimulation(ctx, m)
}

// program returns the program of a package. The first call builds it and then calls profile.
func (r *runner) program(ctx context.Context, pkg string, buildFlags []string, profile func(*program) error) *program {
	r.mu.Lock()
	p := r.programs[pkg]
	if p == nil {
		p = &program{pkg: pkg}
		r.programs[pkg] = p
	}
	r.mu.Unlock()

	p.prepare.Do(func() {
		binary := filepath.Join(r.dir, strings.ReplaceAll(pkg, "/", "-")+".test")
		args := append([]string{"test", "-c", "-vet=off", "-ldflags=-s -w", "-o", binary}, buildFlags...)
		if out, err := command(ctx, ".", nil, "go", append(args, pkg)...); err != nil {
			p.err = fmt.Errorf("build %s with the mutants: %w\n%s", pkg, err, out)
		} else if _, err := os.Stat(binary); err == nil {
			p.path = binary
			p.err = profile(p)
		}
	})
	return p
}

// runMutant runs the program with one mutant active, and returns its output.
func (p *program) runMutant(ctx context.Context, m mutant, args ...string) (string, error) {
	return command(ctx, p.pkg, []string{activeEnv + "=" + strconv.Itoa(m.id)}, p.path, args...)
}

// runUnmutated runs the program without a mutant. It returns the IDs of those that would have made
// a difference, and the output.
func (p *program) runUnmutated(ctx context.Context, args ...string) (reached map[int]bool, out string, err error) {
	// Tests with real servers switch to an ordinary user, who must be able to write the file.
	file := p.path + ".reached"
	err = errors.Join(os.WriteFile(file, nil, 0o666), os.Chmod(file, 0o666), os.Chmod(filepath.Dir(file), 0o755))
	if err != nil {
		return nil, "", err
	}
	if out, err = command(ctx, p.pkg, []string{reachedEnv + "=" + file}, p.path, args...); err != nil {
		return nil, out, err
	}

	content, err := os.ReadFile(file)
	if err != nil {
		return nil, out, err
	}
	reached = map[int]bool{}
	for field := range strings.FieldsSeq(string(content)) {
		id, err := strconv.Atoi(field)
		if err != nil {
			return nil, out, err
		}
		reached[id] = true
	}
	return reached, out, nil
}

// command runs a program and returns its output. When ctx ends, it kills the whole process group.
func command(ctx context.Context, dir string, env []string, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	cmd.Env = append(append(os.Environ(), "GOGC=400"), env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }

	out, err := cmd.CombinedOutput()
	return string(out), err
}
