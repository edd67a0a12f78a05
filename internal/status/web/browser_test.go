package web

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
)

// browser is a headless Chromium, which takes orders by a pipe.
type browser struct {
	t       *testing.T
	to      *os.File
	from    *bufio.Reader
	session string // of the tab
	orders  int
}

// openBrowser starts Chromium with an empty tab, or skips the test where there is none.
func openBrowser(t *testing.T) *browser {
	t.Helper()
	program, err := exec.LookPath("chromium")
	if err != nil {
		t.Skip("there is no chromium, so nobody looks at the page")
	}
	theirs, ours, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	answers, theirAnswers, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	profile, err := os.MkdirTemp("", "stolon-chromium")
	if err != nil {
		t.Fatal(err)
	}
	ctx, kill := context.WithCancel(context.Background())
	cmd := exec.CommandContext(ctx, program, "--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--remote-debugging-pipe", "--user-data-dir="+profile, "about:blank")
	cmd.ExtraFiles = []*os.File{theirs, theirAnswers} // which it expects as 3 and 4
	var said bytes.Buffer
	cmd.Stderr, cmd.WaitDelay = &said, time.Second
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	theirs.Close()
	theirAnswers.Close()
	b := &browser{t: t, to: ours, from: bufio.NewReader(answers)}
	t.Cleanup(func() {
		kill()
		if err := cmd.Wait(); t.Failed() {
			t.Logf("chromium: %v\n%s", err, said.String())
		}
		ours.Close()
		answers.Close()
		_ = os.RemoveAll(profile) // a helper process may write to it for a moment
	})
	if err := answers.SetReadDeadline(time.Now().Add(2 * time.Minute)); err != nil {
		t.Fatal(err)
	}
	var tab struct{ TargetID string }
	b.must("Target.createTarget", map[string]any{"url": "about:blank"}, &tab)
	var attached struct{ SessionID string }
	b.must("Target.attachToTarget", map[string]any{"targetId": tab.TargetID, "flatten": true}, &attached)
	b.session = attached.SessionID
	return b
}

// order has the browser do something, and returns what it answers.
func (b *browser) order(method string, params any) (json.RawMessage, error) {
	b.orders++
	order := map[string]any{"id": b.orders, "method": method, "params": params}
	if b.session != "" {
		order["sessionId"] = b.session
	}
	if _, err := b.to.Write(append(store.Encode(order), 0)); err != nil {
		return nil, err
	}
	for {
		line, err := b.from.ReadBytes(0)
		if err != nil {
			return nil, err
		}
		var answer struct {
			ID     int
			Result json.RawMessage
			Error  *struct{ Message string }
		}
		if err := json.Unmarshal(line[:len(line)-1], &answer); err != nil {
			return nil, err
		}
		switch {
		case answer.ID != b.orders: // an event
		case answer.Error != nil:
			return nil, errors.New(answer.Error.Message)
		default:
			return answer.Result, nil
		}
	}
}

func (b *browser) must(method string, params, result any) {
	b.t.Helper()
	answer, err := b.order(method, params)
	if err == nil && result != nil {
		err = json.Unmarshal(answer, result)
	}
	if err != nil {
		b.t.Fatalf("%s: %v", method, err)
	}
}

// eval returns the value of an expression in the page.
func (b *browser) eval(expression string) string {
	b.t.Helper()
	var out struct{ Result struct{ Value any } }
	b.must("Runtime.evaluate", map[string]any{"expression": expression, "returnByValue": true}, &out)
	return fmt.Sprint(out.Result.Value)
}

// await waits until an expression is true.
func (b *browser) await(expression string) {
	b.t.Helper()
	for end := time.Now().Add(30 * time.Second); b.eval(expression) != "true"; time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			b.t.Fatalf("it is not so that %s; the page says\n%s", expression, b.eval("document.body.innerText"))
		}
	}
}

// open shows the page on a screen of that size.
func (b *browser) open(url string, width, height int, scripts bool) {
	b.t.Helper()
	b.must("Emulation.setDeviceMetricsOverride", map[string]any{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600}, nil)
	b.must("Emulation.setScriptExecutionDisabled", map[string]any{"value": !scripts}, nil)
	b.must("Page.navigate", map[string]any{"url": url}, nil)
	b.await(`document.readyState != "loading" && document.styleSheets.length == 1 && document.querySelector("footer") != null`)
}

func (b *browser) picture(name string) {
	b.t.Helper()
	dir := os.Getenv("STOLON_TEST_PICTURES")
	if dir == "" {
		return
	}
	var shot struct{ Data string }
	b.must("Page.captureScreenshot", map[string]any{"captureBeyondViewport": true}, &shot)
	png, err := base64.StdEncoding.DecodeString(shot.Data)
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, name+".png"), png, 0o644)
	}
	if err != nil {
		b.t.Error(err)
	}
}

// A browser shows the page as it is meant on a desk and on a phone, with and without
// scripts, and the page follows the cluster. STOLON_TEST_PICTURES is a directory for pictures
// of it, and STOLON_TEST_PAGE the address of a page to look at besides.
func TestABrowserShowsThePage(t *testing.T) {
	url, st := serve(t, recorded(t))
	b := openBrowser(t) // the server ends after the browser, which follows the page
	for _, screen := range []struct {
		name          string
		width, height int
		side          bool // the sections are side by side
	}{{"desktop", 1280, 900, true}, {"phone", 390, 844, false}} {
		if live := os.Getenv("STOLON_TEST_PAGE"); live != "" {
			b.open(live, screen.width, screen.height, true)
			b.picture("live-" + screen.name)
		}
		b.open(url, screen.width, screen.height, false)
		b.picture(screen.name)
		if wide := b.eval("document.documentElement.scrollWidth"); wide != fmt.Sprint(screen.width) {
			t.Errorf("%s: the page is %s wide", screen.name, wide)
		}
		const top = `document.querySelector("section[aria-label=%s]").getBoundingClientRect().top`
		if side := b.eval(fmt.Sprintf(top+" == "+top, "Proxies", "Standbys")) == "true"; side != screen.side {
			t.Errorf("%s: sections side by side: %t", screen.name, side)
		}
		if small := b.eval(`Array.from(document.querySelectorAll("svg rect")).every(r => r.getBoundingClientRect().width >= 2 && r.getBoundingClientRect().height >= 5)`); small != "true" {
			t.Errorf("%s: a phase of a change of master can't be seen", screen.name)
		}
	}
	b.open(url, 390, 844, true)
	b.await(`document.body.innerText.includes("7ea486eb")`)
	if _, err := st.Commit(t.Context(), nil, []store.Op{{Key: st.ProxyKey("7ea486eb"), Delete: true}}); err != nil {
		t.Fatal(err)
	}
	b.await(`document.body.innerText.includes("No proxy is known")`)
}
