package flagutil

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/cobra"
	"go.uber.org/zap"
)

func TestARecentLogIsBounded(t *testing.T) {
	var r recentLog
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
	for i := range 4 * lines { // more than there is room for
		fmt.Fprintf(&r, "5 wrote %4d %s\n", i, strings.Repeat("x", 500))
	}
	got := served()
	if len(got) > mostRecent || len(got) < mostRecent-1000 {
		t.Errorf("%d bytes are kept, want at most %d and hardly less", len(got), mostRecent)
	}
	for line := range strings.Lines(got) {
		if len(line) != len("0 wrote    0 \n")+500 {
			t.Fatalf("a line is cut: %q", line)
		}
	}
	if !strings.Contains(got, fmt.Sprintf("5 wrote %4d ", 4*lines-1)) || strings.Contains(got, "wrote    0 ") {
		t.Error("the lines that are kept are not the latest")
	}
	fmt.Fprintln(&r, strings.Repeat("x", mostRecent))
	fmt.Fprintln(&r, "next")
	if got := served(); got != "next\n" {
		t.Errorf("after a line that is longer than the limit, %d bytes are kept, want the next line", len(got))
	}
}

// serving runs a daemon that logs a line, and returns what it serves of its log
// and what it has printed.
func serving(t *testing.T, flags ...string) (status int, served, printed string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := l.Addr().String()
	l.Close()
	var c Common
	var out bytes.Buffer
	cmd := &cobra.Command{Use: "x", RunE: func(cmd *cobra.Command, _ []string) error {
		return c.Main(cmd, "x", &out, func(ctx context.Context, d Daemon) error {
			return d.Run(ctx, &c, func(ctx context.Context, p Parts) error {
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
	c.Add(cmd.PersistentFlags())
	c.AddDaemon(cmd.PersistentFlags())
	args := append([]string{"--cluster-name=c", "--store-backend=etcdv3", "--metrics-listen-address=" + address}, flags...)
	if code := Execute(cmd, "X", args, func(string) string { return "" }, io.Discard, &out); code != 0 {
		t.Fatalf("exit code %d: %s", code, out.String())
	}
	return status, served, out.String()
}

func TestADaemonServesItsLog(t *testing.T) {
	for _, format := range []string{"text", "json"} {
		status, served, printed := serving(t, "--serve-log", "--log-color", "--log-format="+format)
		want := "20 % done"
		if status != http.StatusOK || !strings.Contains(served, want) || strings.Contains(served, "not logged") || strings.Contains(served, "\x1b") {
			t.Errorf("as %s it serves status %d, %q, want %q and no colour", format, status, served, want)
		}
		if (served[0] == '{') != (format == "json") {
			t.Errorf("as %s it serves %q", format, served)
		}
		if strings.Count(printed, "data restore command") != 1 {
			t.Errorf("as %s it prints %q, want the line once", format, printed)
		}
	}
	if status, served, printed := serving(t); status != http.StatusNotFound || !strings.Contains(printed, "data restore command") {
		t.Errorf("by default it serves status %d, %q, and prints %q", status, served, printed)
	}
}
