package sim

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/procfs"

	"stolon/tests/sim/world"
)

// workerEnv is set in the environment of a worker process.
const workerEnv = "STOLON_SIM_WORKER"

// A worker reads jobs as JSON, and writes lines with these prefixes.
const (
	printPrefix  = "print "
	resultPrefix = "result "
)

// A run takes a fraction of a second of CPU time. A worker is stuck if it uses far more, or none at
// all: a goroutine that waits for a mutex keeps virtual time from advancing. Wall time proves
// nothing, because the machine may be busy.
const (
	cpuTimeout  = time.Minute
	idleTimeout = 2 * time.Minute
)

// TestWorker is the main function of a worker process. It takes the chance out of Go's scheduler as
// far as a program can: during a run there is one thread, and no preemption, concurrent garbage
// collection or output.
func TestWorker(t *testing.T) {
	if os.Getenv(workerEnv) == "" {
		// Job sim runs this.
		t.Skip("the other tests start this in a subprocess")
	}
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(-1)
	runtime.MemProfileRate = 0 // each collection visits all samples, which takes a tenth of a long run

	for jobs := json.NewDecoder(os.Stdin); jobs.More(); runtime.GC() {
		var job Job
		if err := jobs.Decode(&job); err != nil {
			t.Fatal(err)
		}

		var out bytes.Buffer
		synctest.Test(t, func(t *testing.T) {
			defer collectGarbage()()
			result, err := Run(job, func(line string) { out.WriteString(printPrefix + line + "\n") })
			if err != nil {
				t.Fatal(err)
			}
			out.WriteString(resultPrefix)
			if err := json.NewEncoder(&out).Encode(result); err != nil {
				t.Fatal(err)
			}
		})
		if _, err := out.WriteTo(os.Stdout); err != nil {
			t.Fatal(err)
		}
	}
}

// collectGarbage collects periodically, until stop is called. It does so while all other goroutines of the bubble are
// blocked, which leaves their order unchanged. A heap that fits into the CPU's cache makes a run much faster.
func collectGarbage() (stop func()) {
	const interval = 15 * time.Second

	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for world.Sleep(ctx, interval) == nil {
			synctest.Wait()
			runtime.GC()
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// An outcome is the result of a job, or why its worker has failed.
type outcome struct {
	Result
	job Job
	err error
}

// A pool runs jobs in worker processes, which it starts on demand.
type pool struct {
	output  io.Writer // for jobs that print; nil discards it
	workers []*worker
}

func newPool(t *testing.T, output io.Writer) *pool {
	p := &pool{output: output, workers: make([]*worker, *workerCount)}
	t.Cleanup(func() {
		for _, w := range p.workers {
			if w != nil {
				w.stop()
			}
		}
	})
	return p
}

// run yields the outcomes in any order. If the caller stops early, it waits for the running jobs.
func (p *pool) run(jobs []Job) iter.Seq[outcome] {
	return func(yield func(outcome) bool) {
		queue, outcomes := make(chan Job), make(chan outcome, len(p.workers))
		var wg sync.WaitGroup
		defer wg.Wait()
		defer close(queue)
		for i := range p.workers {
			wg.Go(func() {
				for job := range queue {
					result, err := p.runOn(i, job)
					outcomes <- outcome{result, job, err}
				}
			})
		}

		for running := 0; len(jobs) > 0 || running > 0; running-- {
			for ; len(jobs) > 0 && running < len(p.workers); running++ {
				queue <- jobs[0]
				jobs = jobs[1:]
			}
			if !yield(<-outcomes) {
				return
			}
		}
	}
}

// runOn runs a job on the ith worker, and discards that if it fails.
func (p *pool) runOn(i int, job Job) (Result, error) {
	if p.workers[i] == nil {
		w, err := startWorker()
		if err != nil {
			return Result{}, fmt.Errorf("start a worker: %w", err)
		}
		p.workers[i] = w
	}

	w := p.workers[i]
	result, err := w.run(job, p.output)
	if err != nil {
		p.workers[i] = nil
		w.stop()
		return result, fmt.Errorf("%w\n%.65536s", err, &w.stderr)
	}
	return result, nil
}

type worker struct {
	cmd    *exec.Cmd
	stdin  io.WriteCloser
	stdout *bufio.Reader
	stderr bytes.Buffer // may be read after stop
}

func startWorker() (*worker, error) {
	w := &worker{cmd: exec.Command(os.Args[0], "-test.run=^TestWorker$", "-test.timeout=0")}
	w.cmd.Env = append(os.Environ(), workerEnv+"=1", "GODEBUG=asyncpreemptoff=1,madvdontneed=0")
	w.cmd.Stderr = &w.stderr

	var err error
	if w.stdin, err = w.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	stdout, err := w.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	w.stdout = bufio.NewReader(stdout)
	return w, w.cmd.Start()
}

// stop ends the worker. Its errors have been reported by run.
func (w *worker) stop() {
	_ = w.stdin.Close()
	_, _ = io.Copy(io.Discard, w.stdout)
	_ = w.cmd.Wait()
}

func (w *worker) run(job Job, output io.Writer) (Result, error) {
	if err := json.NewEncoder(w.stdin).Encode(job); err != nil {
		return Result{}, fmt.Errorf("send the job: %w", err)
	}
	done := make(chan struct{})
	var watchdog sync.WaitGroup
	watchdog.Go(func() { w.abortIfStuck(done) })
	defer watchdog.Wait()
	defer close(done)

	var unexpected strings.Builder
	for {
		line, err := w.stdout.ReadString('\n')
		if err != nil {
			return Result{}, fmt.Errorf("the worker has exited: %w\n%s", err, &unexpected)
		}

		if encoded, ok := strings.CutPrefix(line, resultPrefix); ok {
			var result Result
			return result, json.Unmarshal([]byte(encoded), &result)
		}
		if text, ok := strings.CutPrefix(line, printPrefix); !ok {
			unexpected.WriteString(line)
		} else if output != nil {
			_, _ = io.WriteString(output, text)
		}
	}
}

// abortIfStuck makes a stuck worker dump its goroutines and exit.
func (w *worker) abortIfStuck(done <-chan struct{}) {
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()

	initial := w.cpuTime()
	last, lastProgress := initial, time.Now()
	signal := syscall.SIGQUIT
	for {
		select {
		case <-done:
			return
		case <-ticker.C:
		}

		if used := w.cpuTime(); used != last {
			last, lastProgress = used, time.Now()
		}
		if last-initial > cpuTimeout || time.Since(lastProgress) > idleTimeout {
			_ = w.cmd.Process.Signal(signal)
			signal = syscall.SIGKILL
			ticker.Reset(time.Minute)
		}
	}
}

// cpuTime returns 0 if it is unknown.
func (w *worker) cpuTime() time.Duration {
	process, err := procfs.NewProc(w.cmd.Process.Pid)
	if err != nil {
		return 0
	}
	stat, err := process.Stat()
	if err != nil {
		return 0
	}
	return time.Duration(stat.CPUTime() * float64(time.Second))
}
