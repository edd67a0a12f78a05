//go:build integration

package live

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"stolon/internal/store"
	"stolon/internal/store/kv"
)

// browser is a headless Chromium, controlled through the DevTools protocol on a pipe.
type browser struct {
	t         *testing.T
	requests  *os.File
	responses *bufio.Reader
	session   string // of the tab
	lastID    int
}

// openBrowser starts Chromium with an empty tab.
func openBrowser(t *testing.T) *browser {
	t.Helper()
	program, err := exec.LookPath("chromium")
	if err != nil {
		t.Fatalf("%v; ./test browser installs it", err)
	}
	requestReader, requestWriter, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	responseReader, responseWriter, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	profile, err := os.MkdirTemp("", "stolon-chromium")
	if err != nil {
		t.Fatal(err)
	}
	ctx, kill := context.WithCancel(context.Background())
	cmd := exec.CommandContext(
		ctx,
		program,
		"--headless=new",
		"--no-sandbox",
		"--disable-gpu",
		"--disable-dev-shm-usage",
		"--hide-scrollbars", // a vertical one would narrow the page
		"--remote-debugging-pipe",
		"--user-data-dir="+profile,
		"about:blank",
	)
	cmd.ExtraFiles = []*os.File{requestReader, responseWriter} // descriptors 3 and 4
	var stderr bytes.Buffer
	cmd.Stderr, cmd.WaitDelay = &stderr, time.Second
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	requestReader.Close()
	responseWriter.Close()
	b := &browser{t: t, requests: requestWriter, responses: bufio.NewReader(responseReader)}
	t.Cleanup(func() {
		kill()
		if err := cmd.Wait(); t.Failed() {
			t.Logf("chromium: %v\n%s", err, stderr.String())
		}
		requestWriter.Close()
		responseReader.Close()
		_ = os.RemoveAll(profile) // a helper process may write to it for a moment
	})
	if err := responseReader.SetReadDeadline(time.Now().Add(2 * time.Minute)); err != nil {
		t.Fatal(err)
	}
	var tab struct{ TargetID string }
	b.mustCall("Target.createTarget", map[string]any{"url": "about:blank"}, &tab)
	var attached struct{ SessionID string }
	b.mustCall("Target.attachToTarget", map[string]any{"targetId": tab.TargetID, "flatten": true}, &attached)
	b.session = attached.SessionID
	return b
}

// call sends a request and returns its result.
func (b *browser) call(method string, params any) (json.RawMessage, error) {
	b.lastID++
	request := map[string]any{"id": b.lastID, "method": method, "params": params}
	if b.session != "" {
		request["sessionId"] = b.session
	}
	if _, err := b.requests.Write(append(store.Encode(request), 0)); err != nil {
		return nil, err
	}
	for {
		line, err := b.responses.ReadBytes(0)
		if err != nil {
			return nil, err
		}
		var response struct {
			ID     int
			Result json.RawMessage
			Error  *struct{ Message string }
		}
		if err := json.Unmarshal(line[:len(line)-1], &response); err != nil {
			return nil, err
		}
		switch {
		case response.ID != b.lastID: // an event
		case response.Error != nil:
			return nil, errors.New(response.Error.Message)
		default:
			return response.Result, nil
		}
	}
}

func (b *browser) mustCall(method string, params, result any) {
	b.t.Helper()
	response, err := b.call(method, params)
	if err == nil && result != nil {
		err = json.Unmarshal(response, result)
	}
	if err != nil {
		b.t.Fatalf("%s: %v", method, err)
	}
}

// eval returns the value of an expression in the page.
func (b *browser) eval(expression string) string {
	b.t.Helper()
	var out struct{ Result struct{ Value any } }
	b.mustCall("Runtime.evaluate", map[string]any{"expression": expression, "returnByValue": true}, &out)
	return fmt.Sprint(out.Result.Value)
}

// await waits until an expression is true.
func (b *browser) await(expression string) {
	b.t.Helper()
	for end := time.Now().Add(30 * time.Second); b.eval(expression) != "true"; time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			b.t.Fatalf("timed out waiting for %s; the page shows\n%s", expression, b.eval("document.body.innerText"))
		}
	}
}

// open shows the page on a screen of that size.
func (b *browser) open(url string, width, height int, scripts bool) {
	b.t.Helper()
	b.mustCall(
		"Emulation.setDeviceMetricsOverride",
		map[string]any{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600},
		nil,
	)
	b.mustCall("Emulation.setScriptExecutionDisabled", map[string]any{"value": !scripts}, nil)
	b.mustCall("Page.navigate", map[string]any{"url": url}, nil)
	b.await(
		`document.readyState != "loading" && document.styleSheets.length == 1 && document.querySelector("footer") != null`,
	)
}

func (b *browser) screenshot(name string) {
	b.t.Helper()
	dir := os.Getenv("STOLON_TEST_PICTURES")
	if dir == "" {
		return
	}
	var shot struct{ Data string }
	b.mustCall("Page.captureScreenshot", map[string]any{"captureBeyondViewport": true}, &shot)
	png, err := base64.StdEncoding.DecodeString(shot.Data)
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, name+".png"), png, 0o644)
	}
	if err != nil {
		b.t.Error(err)
	}
}

// The layout must work on a desktop and on a phone, without scripts. With scripts, the page must update
// itself. STOLON_TEST_PICTURES is a directory for screenshots, and STOLON_TEST_PAGE the URL of another
// page to capture.
func TestPageRendersInChromium(t *testing.T) {
	url, st := serve(t, recorded(t))
	b := openBrowser(t) // closed before the server, because it holds the event stream open
	for _, screen := range []struct {
		name          string
		width, height int
		side          bool // the sections are side by side
	}{{"desktop", 1280, 900, true}, {"phone", 390, 844, false}} {
		if live := os.Getenv("STOLON_TEST_PAGE"); live != "" {
			b.open(live, screen.width, screen.height, true)
			b.screenshot("live-" + screen.name)
		}
		b.open(url, screen.width, screen.height, false)
		b.screenshot(screen.name)
		if wide := b.eval("document.documentElement.scrollWidth"); wide != fmt.Sprint(screen.width) {
			t.Errorf("%s: the page is %s wide", screen.name, wide)
		}
		const top = `document.querySelector("section[aria-label=%s]").getBoundingClientRect().top`
		if side := b.eval(fmt.Sprintf(top+" == "+top, "Proxies", "Standbys")) == "true"; side != screen.side {
			t.Errorf("%s: sections side by side: %t", screen.name, side)
		}
		const allVisible = `Array.from(document.querySelectorAll("svg rect"), r => r.getBoundingClientRect())
			.every(box => box.width >= 2 && box.height >= 5)`
		if b.eval(allVisible) != "true" {
			t.Errorf("%s: a phase of a change of master can't be seen", screen.name)
		}
	}
	b.open(url, 390, 844, true)
	b.await(`document.body.innerText.includes("7ea486eb")`)
	deleteProxy := kv.Op{Key: st.Raw().ProxyKey("7ea486eb"), Delete: true}
	if _, err := st.Raw().Commit(t.Context(), nil, []kv.Op{deleteProxy}); err != nil {
		t.Fatal(err)
	}
	b.await(`document.body.innerText.includes("No proxy is known")`)
}
