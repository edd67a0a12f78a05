package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// tests is what the mutants are played against.
type tests struct {
	dir        string              // for the overlay and the programs
	overlay    string              // with all mutants
	dependants map[string][]string // the packages whose tests depend on one
	seeds      int
	simOnly    bool
	ownOnly    bool
	quick      bool // they are too few to learn about the tests first
	runtime    string

	mu    sync.Mutex
	built map[string]*program // by package
}

// program is the tests of a package with all mutants in them.
type program struct {
	once  sync.Once
	path  string        // "" when the package has no tests
	tests []unitTest    // the quickest first
	seeds []learnedSeed // of the simulation
	err   error
}

// learnedSeed is a seed of the simulation that passes without a mutant.
type learnedSeed struct {
	number  string
	met     map[int]bool // the mutants that would make a difference in it
	history string       // what tells its run from others
}

// unitTest is a test that passes without a mutant.
type unitTest struct {
	name string
	took time.Duration
	met  map[int]bool // the mutants that would make a difference in it

	// slow tells that the test takes much longer than most. Then its parts are known, if it
	// has any.
	slow  bool
	parts []unitTest
}

// outcome is what became of a mutant.
type outcome struct {
	by   string // the test that killed it, "" for none
	seed int    // of the simulation, unless it was a unit test
	// same tells that each seed ended as without the mutant: it was asked in no situation in
	// which it would make a difference, or that difference had no consequences.
	same bool
	err  error // it could not be played
}

// withServers are the tests of the stores that need real servers, which ./test mutants
// makes ready.
const withServers = "^(TestEtcdConformance|TestEtcdLostResponseIsNoConflict|TestConsulConformance|TestConsulLostResponseIsNoConflict)$"

// play runs the tests in which the mutant makes a difference until one fails.
func (t *tests) play(ctx context.Context, m mutant) outcome {
	if !t.simOnly {
		own := "./" + filepath.ToSlash(filepath.Dir(m.file))
		others := t.dependants[own]
		if t.ownOnly {
			others = nil
		}
		for _, pkg := range append([]string{own}, others...) {
			if o := t.test(ctx, m, pkg, "."); o != (outcome{}) {
				return o
			}
		}
		if strings.HasPrefix(own, "./internal/store/") && os.Getenv("ETCD_BIN") != "" {
			return t.test(ctx, m, "./tests/integration", withServers, "-tags=integration")
		}
	}
	if t.seeds == 0 || m.equivalent != "" {
		return outcome{}
	}
	return t.simulate(ctx, m)
}

// test runs the tests of a package with the mutant.
func (t *tests) test(ctx context.Context, m mutant, pkg, tests string, flags ...string) outcome {
	p := t.program(pkg)
	p.once.Do(func() {
		if p.path, p.err = t.build(ctx, pkg, t.overlay, flags...); p.err == nil && p.path != "" && !t.quick {
			p.tests, p.err = t.learn(ctx, pkg, p.path, tests)
		}
	})
	if p.err != nil {
		return outcome{err: p.err}
	}
	if t.quick && p.path != "" {
		return outcome{by: killed(ctx, m, pkg, p.path, ".*", time.Minute)}
	}
	// Most mutants are killed by a test of milliseconds, so those come first.
	for _, slow := range []bool{false, true} {
		var names []string
		for _, u := range p.tests {
			switch {
			case u.slow != slow || !u.met[m.number]:
			case !slow:
				names = append(names, u.name)
			default:
				// A test that a mutant has hanging is ended, which kills it too.
				if by := killed(ctx, m, pkg, p.path, u.metBy(m), 20*time.Second+10*u.took); by != "" {
					return outcome{by: by}
				}
			}
		}
		if len(names) > 0 {
			if by := killed(ctx, m, pkg, p.path, "^("+strings.Join(names, "|")+")$", time.Minute); by != "" {
				return outcome{by: by}
			}
		}
	}
	return outcome{}
}

// metBy is what to run of the test: those of its parts that meet the mutant.
func (u unitTest) metBy(m mutant) string {
	var parts []string
	for _, part := range u.parts {
		if part.met[m.number] {
			parts = append(parts, regexp.QuoteMeta(part.name))
		}
	}
	if len(parts) == 0 {
		return "^" + u.name + "$"
	}
	return "^" + u.name + "$/^(" + strings.Join(parts, "|") + ")$"
}

// killed runs tests with the mutant and returns the one that fails, "" for none. The
// flags are written as go test writes them: stolonctl's tests see them as arguments.
func killed(ctx context.Context, m mutant, pkg, path, tests string, limit time.Duration) string {
	out, err := command(ctx, pkg, m.number, path, "-test.run="+tests, "-test.cpu=1", "-test.failfast", "-test.timeout="+limit.String())
	if err == nil {
		return ""
	}
	return filepath.Base(pkg) + " " + failedTest(out)
}

// program returns the one of a package.
func (t *tests) program(pkg string) *program {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.built[pkg] == nil {
		t.built[pkg] = &program{}
	}
	return t.built[pkg]
}

// learn runs each test once, without a mutant, and returns those that meet any, the
// quickest first.
func (t *tests) learn(ctx context.Context, pkg, path, tests string) ([]unitTest, error) {
	out, err := command(ctx, pkg, 0, path, "-test.list", tests)
	if err != nil {
		return nil, fmt.Errorf("the tests of %s: %w\n%s", pkg, err, out)
	}
	var all []unitTest
	said := map[string]string{}
	for _, name := range strings.Fields(out) {
		if !strings.HasPrefix(name, "Test") && !strings.HasPrefix(name, "Fuzz") && !strings.HasPrefix(name, "Example") {
			continue
		}
		u, out, err := learnOne(ctx, pkg, path, name, "^"+name+"$")
		if err != nil {
			return nil, err
		}
		if len(u.met) > 0 {
			all, said[name] = append(all, u), out
		}
	}
	slices.SortFunc(all, func(a, b unitTest) int { return cmp.Compare(a.took, b.took) })
	for i := range all {
		u := &all[i]
		if u.slow = u.took > 5*all[len(all)/2].took; !u.slow || strings.HasPrefix(u.name, "Fuzz") {
			continue // the parts of those are too many
		}
		for _, m := range part.FindAllStringSubmatch(said[u.name], -1) {
			p, _, err := learnOne(ctx, pkg, path, m[1], "^"+u.name+"$/^"+regexp.QuoteMeta(m[1])+"$")
			if err != nil {
				return nil, err
			}
			u.parts = append(u.parts, p)
		}
	}
	return all, nil
}

// part is what a verbose run says of the parts of a test, but not of theirs.
var part = regexp.MustCompile(`(?m)^    --- PASS: [^/]*/([^/\s]+) `)

// learnOne runs one test without a mutant, and returns what it prints as well.
func learnOne(ctx context.Context, pkg, path, name, run string) (unitTest, string, error) {
	u := unitTest{name: name}
	began := time.Now()
	met, out, err := meet(ctx, pkg, path, "-test.run="+run, "-test.cpu=1", "-test.v")
	if err != nil {
		return u, "", fmt.Errorf("%s of %s without a mutant: %w\n%s", name, pkg, err, out)
	}
	u.took, u.met = time.Since(began), met
	return u, out, nil
}

// meet runs a program without a mutant, and returns those that would make a difference,
// and what it prints.
func meet(ctx context.Context, pkg, path string, args ...string) (map[int]bool, string, error) {
	notes := path + ".met"
	// Tests with real servers go on as an ordinary user.
	if err := errors.Join(os.WriteFile(notes, nil, 0o666), os.Chmod(notes, 0o666), os.Chmod(filepath.Dir(notes), 0o755)); err != nil {
		return nil, "", err
	}
	out, err := command(ctx, pkg, 0, "env", append([]string{noted + "=" + notes, path}, args...)...)
	if err != nil {
		return nil, out, err
	}
	b, err := os.ReadFile(notes)
	if err != nil {
		return nil, out, err
	}
	met := map[int]bool{}
	for _, n := range strings.Fields(string(b)) {
		number, err := strconv.Atoi(n)
		if err != nil {
			return nil, out, err
		}
		met[number] = true
	}
	return met, out, os.Remove(notes)
}

// build builds the tests of a package and returns the program, "" when there are none.
func (t *tests) build(ctx context.Context, pkg, overlay string, flags ...string) (string, error) {
	path := filepath.Join(t.dir, strings.ReplaceAll(pkg, "/", "-")+".test")
	args := append([]string{"test", "-c", "-vet=off", "-ldflags=-s -w", "-overlay", overlay, "-o", path}, flags...)
	out, err := command(ctx, ".", 0, "go", append(args, pkg)...)
	if err != nil {
		return "", fmt.Errorf("build %s with the mutants: %w\n%s", pkg, err, out)
	}
	if _, err := os.Stat(path); err != nil {
		return "", nil
	}
	return path, nil
}

// played is what a verbose run of chosen seeds says of each: its history, or how it failed.
var played = regexp.MustCompile(`(?m)^\s+\S+: seed (\d+)(?: \([^)]*\))?: (.*)`)

// simulate plays the seeds in which the mutant makes a difference until one fails.
func (t *tests) simulate(ctx context.Context, m mutant) outcome {
	p := t.program("./tests/sim")
	p.once.Do(func() {
		if p.path, p.err = t.build(ctx, "./tests/sim", t.withRuntime()); p.err == nil {
			p.seeds, p.err = t.learnSeeds(ctx, p.path)
		}
	})
	if p.err != nil {
		return outcome{err: p.err}
	}
	var some []string
	histories := map[string]string{}
	for _, s := range p.seeds {
		if s.met[m.number] {
			some = append(some, s.number)
			histories[s.number] = s.history
		}
	}
	if len(some) == 0 {
		return outcome{same: true}
	}
	out, err := command(ctx, "tests/sim", m.number, p.path, playSeeds(some...)...)
	same, last := true, []string{"", "", "nothing was played"}
	for _, last = range played.FindAllStringSubmatch(out, -1) {
		same = same && histories[last[1]] == last[2]
	}
	if err == nil {
		return outcome{same: same}
	}
	n, convErr := strconv.Atoi(last[1])
	if convErr != nil {
		return outcome{err: fmt.Errorf("the simulation: %w\n%s", err, out)}
	}
	return outcome{by: "seed " + last[1] + ", " + last[2], seed: n}
}

// playSeeds returns the arguments that have the simulation play those seeds.
func playSeeds(numbers ...string) []string {
	return []string{"-test.run=^TestSim$", "-test.v", "-test.failfast", "-liveness=3", "-workers=1", "-seed-list=" + strings.Join(numbers, ",")}
}

// learnSeeds plays each seed once, without a mutant.
func (t *tests) learnSeeds(ctx context.Context, path string) ([]learnedSeed, error) {
	var all []learnedSeed
	for n := range t.seeds {
		s := learnedSeed{number: strconv.Itoa(n + 1)}
		met, out, err := meet(ctx, "tests/sim", path, playSeeds(s.number)...)
		found := played.FindStringSubmatch(out)
		if found == nil {
			return nil, fmt.Errorf("seed %s without a mutant: %w\n%s", s.number, err, out)
		}
		if err != nil {
			fmt.Printf("seed %s is left out, as it fails without a mutant: %s\n", s.number, found[2])
			continue
		}
		s.met, s.history = met, found[2]
		all = append(all, s)
	}
	return all, nil
}

// withRuntime returns the overlay for the simulation.
func (t *tests) withRuntime() string {
	if t.runtime == "" {
		return t.overlay
	}
	var both overlay
	for _, name := range []string{t.runtime, t.overlay} {
		b, err := os.ReadFile(name)
		if err == nil {
			err = json.Unmarshal(b, &both) // which adds to the map
		}
		if err != nil {
			return name // the go command says what is wrong with it
		}
	}
	b, err := json.Marshal(both)
	name := filepath.Join(t.dir, "simulation.json")
	if err != nil || os.WriteFile(name, b, 0o644) != nil {
		return t.overlay
	}
	return name
}

var failed = regexp.MustCompile(`(?m)^\s*--- FAIL: (\S+)|^panic: (test timed out|.*)|^fatal error: (.*)`)

// failedTest returns the first test that has failed, with its parts.
func failedTest(out string) string {
	by := ""
	for _, m := range failed.FindAllStringSubmatch(out, -1) {
		what := strings.Join(m[1:], "")
		if by != "" && !strings.HasPrefix(what, by+"/") {
			break
		}
		by = what // the part is said after the whole
	}
	return by
}

// command runs a program as a mutant, 0 for none, and returns what it prints. When
// ctx ends, so do the program and all that it has started.
func command(ctx context.Context, dir string, mutant int, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GOGC=400", chosen+"="+strconv.Itoa(mutant))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// dependants returns, for each package, those whose tests are built with it.
func dependants(ctx context.Context) (map[string][]string, error) {
	const module = "stolon/"
	out, err := command(ctx, ".", 0, "go", "list", "-test", "-f", `{{.ImportPath}}{{range .Deps}} {{.}}{{end}}`, "./cmd/...", "./internal/...")
	if err != nil {
		return nil, fmt.Errorf("go list: %w\n%s", err, out)
	}
	found := map[string]map[string]bool{}
	for _, line := range strings.Split(out, "\n") {
		f := strings.Fields(line)
		if len(f) == 0 || !strings.HasSuffix(f[0], ".test") || strings.HasPrefix(f[0], "[") {
			continue
		}
		tested := strings.TrimSuffix(f[0], ".test")
		for _, dep := range f[1:] {
			if strings.HasPrefix(dep, module) && dep != tested {
				dep = "./" + strings.TrimPrefix(dep, module)
				if found[dep] == nil {
					found[dep] = map[string]bool{}
				}
				found[dep]["./"+strings.TrimPrefix(tested, module)] = true
			}
		}
	}
	all := map[string][]string{}
	for dep, by := range found {
		all[dep] = slices.Sorted(maps.Keys(by))
	}
	return all, nil
}
