package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func noEnv(string) string { return "" }

func TestFatalLineUsesLogFormat(t *testing.T) {
	for _, tt := range []struct{ args, want string }{
		{"", `\tFATAL\tdaemon/execute.go:\d+\tno port\n$`},
		{"--log-format=json", `^\{"level":"fatal","ts":"[^"]+","caller":"daemon/execute.go:\d+","msg":"no port"\}\n$`},
	} {
		var f Flags
		var out bytes.Buffer
		cmd := &cobra.Command{Use: "x", RunE: func(cmd *cobra.Command, _ []string) error {
			return f.Main(cmd, "x", func(context.Context, *Daemon) error { return errors.New("no port") })
		}}
		f.Add(cmd.PersistentFlags())
		code := Execute(cmd, "X", strings.Fields(tt.args), noEnv, io.Discard, &out)
		if code != 1 || !regexp.MustCompile(tt.want).MatchString(out.String()) {
			t.Errorf("with %q: exit code %d, %q", tt.args, code, out.String())
		}
	}
}

func TestHelpShowsNoValuesOfBooleanFlags(t *testing.T) {
	for _, args := range []string{"--help", "sub --help"} {
		cmd := &cobra.Command{Use: "x", Run: func(*cobra.Command, []string) {}}
		cmd.PersistentFlags().BoolP("yes", "y", false, "ask nothing")
		cmd.AddCommand(&cobra.Command{Use: "sub", Run: cmd.Run})

		var out bytes.Buffer
		Execute(cmd, "X", strings.Fields(args), noEnv, &out, io.Discard)
		if !regexp.MustCompile(`(?m)^  -y, --yes +ask nothing$`).Match(out.Bytes()) || strings.Contains(out.String(), "[=") {
			t.Errorf("%s prints:\n%s", args, &out)
		}
	}
}

// A boolean flag takes its value only as --flag=value, so the warning suggests that form.
func TestPositionalArgumentsAreLogged(t *testing.T) {
	for _, tt := range []struct{ args, want string }{
		{"--fast --name false --slow=false", ""},
		{"--fast false", "false: --fast=false"},
		{"--name false --fast x --slow true --fast 0", "not shown, it may be a secret, true: --slow=true, 0: --fast=0"},
		{"false --fast -- --slow", "false, not shown, it may be a secret"},
		{"--name a false", "false"},
	} {
		var f Flags
		var out bytes.Buffer
		sub := &cobra.Command{Use: "sub", RunE: func(cmd *cobra.Command, _ []string) error {
			return f.Main(cmd, "x", func(context.Context, *Daemon) error { return nil })
		}}
		root := &cobra.Command{Use: "x"}
		root.AddCommand(sub)
		f.Add(root.PersistentFlags())
		root.PersistentFlags().Bool("fast", false, "")
		sub.Flags().Bool("slow", false, "")
		sub.Flags().String("name", "", "")
		args := append([]string{"sub", "--log-format=json"}, strings.Fields(tt.args)...)
		code := Execute(root, "X", args, noEnv, io.Discard, &out)
		var logged []string
		for line := range strings.Lines(out.String()) {
			var l struct{ Level, Argument, WriteInstead string }
			if err := json.Unmarshal([]byte(line), &l); err != nil || l.Level != "warn" {
				t.Errorf("%s: logged %s", tt.args, line)
			}
			if l.WriteInstead != "" {
				l.Argument += ": " + l.WriteInstead
			}
			logged = append(logged, l.Argument)
		}
		if got := strings.Join(logged, ", "); code != 0 || got != tt.want {
			t.Errorf("%s: exit code %d, logged %q, want %q", tt.args, code, got, tt.want)
		}
	}
}

func TestTooOpenSecretFilesAreLogged(t *testing.T) {
	for mode, want := range map[os.FileMode]int{0o600: 0, 0o640: 0, 0o440: 0, 0o644: 1, 0o660: 1, 0o604: 1} {
		file := filepath.Join(t.TempDir(), "password")
		if err := os.WriteFile(file, []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(file, mode); err != nil {
			t.Fatal(err)
		}
		core, logs := observer.New(zap.InfoLevel)
		warnIfTooOpen(zap.New(core), "", file)
		if logs.Len() != want {
			t.Errorf("mode %s: %d warnings, want %d", mode, logs.Len(), want)
		}
	}
}

func TestUnknownVariablesAreLoggedWithoutTheirValues(t *testing.T) {
	for _, name := range []string{"X_TYPO", "X_SERVICE_HOST", "X_STORE_PASSWORD", "X_CLUSTER_NAME", "XY_OTHER"} {
		t.Setenv(name, "s3cret")
	}
	var flags Flags
	cmd := &cobra.Command{RunE: func(cmd *cobra.Command, _ []string) error {
		return flags.Main(cmd, "keeper", func(context.Context, *Daemon) error { return nil })
	}}
	flags.Add(cmd.PersistentFlags())

	var out strings.Builder
	code := Execute(cmd, "X", nil, os.Getenv, io.Discard, &out)
	const want = `{"variables": ["X_SERVICE_HOST", "X_TYPO"]}`
	if code != 0 || !strings.Contains(out.String(), want) || strings.Contains(out.String(), "s3cret") {
		t.Errorf("got exit status %d and %q, want 0 and %s", code, out.String(), want)
	}
}
