package daemon

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/cobra"
	"go.uber.org/zap"
)

func TestLogBufferIsBounded(t *testing.T) {
	var r logBuffer
	served := func() string {
		w := httptest.NewRecorder()
		r.ServeHTTP(w, nil)
		return w.Body.String()
	}
	var writers sync.WaitGroup
	const lines = 200
	for who := range 4 {
		writers.Go(func() {
			for i := range lines {
				fmt.Fprintf(&r, "%d wrote %4d %s\n", who, i, strings.Repeat("x", 500))
				if i%100 == 0 {
					served()
				}
			}
		})
	}
	writers.Wait()
	for i := range 4 * lines { // more than fits
		fmt.Fprintf(&r, "5 wrote %4d %s\n", i, strings.Repeat("x", 500))
	}
	got := served()
	if len(got) > logBufferSize || len(got) < logBufferSize-1000 {
		t.Errorf("%d bytes are kept, want at most %d and at most 1000 less", len(got), logBufferSize)
	}
	for line := range strings.Lines(got) {
		if len(line) != len("0 wrote    0 \n")+500 {
			t.Fatalf("a line is truncated: %q", line)
		}
	}
	if !strings.Contains(got, fmt.Sprintf("5 wrote %4d ", 4*lines-1)) || strings.Contains(got, "wrote    0 ") {
		t.Error("the lines that are kept are not the latest")
	}
	fmt.Fprintln(&r, strings.Repeat("x", logBufferSize))
	fmt.Fprintln(&r, "next")
	if got := served(); got != "next\n" {
		t.Errorf("after a line that is longer than the limit, %d bytes are kept, want the next line", len(got))
	}
}

// fetchLog runs a daemon that logs a line, and returns its response to GET /logs and its stderr.
func fetchLog(t *testing.T, flags ...string) (status int, served, printed string) {
	t.Helper()
	address := freePort(t)
	var f Flags
	var out bytes.Buffer
	cmd := &cobra.Command{Use: "x", RunE: func(cmd *cobra.Command, _ []string) error {
		return f.Main(cmd, "x", func(ctx context.Context, d *Daemon) error {
			return d.Run(ctx, func(ctx context.Context, p Services) error {
				p.Log.Debug("not logged")
				p.Log.Info("data restore command", zap.String("output", "20 % done"))
				req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/logs", nil)
				if err != nil {
					return err
				}
				resp, err := http.DefaultClient.Do(req)
				if err != nil {
					return err
				}
				defer resp.Body.Close()
				text, err := io.ReadAll(resp.Body)
				status, served = resp.StatusCode, string(text)
				return err
			})
		})
	}}
	f.Add(cmd.PersistentFlags())
	args := []string{"--cluster-name=c", "--store-backend=etcdv3", "--metrics-listen-address=" + address}
	args = append(args, flags...)
	if code := Execute(cmd, "X", args, noEnv, io.Discard, &out); code != 0 {
		t.Fatalf("exit code %d: %s", code, out.String())
	}
	return status, served, out.String()
}

func TestDaemonServesItsLog(t *testing.T) {
	for _, format := range []string{"text", "json"} {
		status, served, printed := fetchLog(t, "--serve-log", "--log-color", "--log-format="+format)
		want := "20 % done"
		unwanted := strings.Contains(served, "not logged") || strings.Contains(served, "\x1b")
		if status != http.StatusOK || !strings.Contains(served, want) || unwanted {
			t.Errorf("as %s it serves status %d, %q, want %q and no colour", format, status, served, want)
		}
		if (served[0] == '{') != (format == "json") {
			t.Errorf("as %s it serves %q", format, served)
		}
		if strings.Count(printed, "data restore command") != 1 {
			t.Errorf("as %s it prints %q, want the line once", format, printed)
		}
	}
	status, served, printed := fetchLog(t)
	if status != http.StatusNotFound || !strings.Contains(printed, "data restore command") {
		t.Errorf("by default it serves status %d, %q, and prints %q", status, served, printed)
	}
}
