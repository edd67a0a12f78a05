package live

import (
	"bytes"
	"context"
	"embed"
	"errors"
	"fmt"
	"html/template"
	"io/fs"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/event"
	"stolon/internal/status"
	"stolon/internal/store"
)

//go:embed page.html page.css page.js
var files embed.FS

const (
	// refreshInterval is how long all browsers share one read of the store.
	refreshInterval = time.Second
	// eventWriteTimeout is how long a browser may take to receive one server-sent event.
	eventWriteTimeout = 10 * time.Second

	// contentSecurityPolicy forbids the page to load anything from another origin.
	contentSecurityPolicy = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; " +
		"frame-ancestors 'none'"
)

// Store is what the page reads. *store.Client implements it.
type Store interface {
	Election
	State(ctx context.Context) (*store.State, error)
}

// PageOptions configure a Page.
type PageOptions struct {
	ClusterName  string
	StoreTimeout time.Duration
	// LastBackupFile was modified when the last backup ended, and is missing if there is none. If it is "", the page
	// doesn't mention backups.
	LastBackupFile string
}

// Page is the status page of one cluster. It is safe for concurrent use.
type Page struct {
	store     Store
	opts      PageOptions
	templates *template.Template

	mu         sync.Mutex // held while the store is read, so that concurrent requests share the result
	rendered   template.HTML
	renderedAt time.Time
	known      content // the content of the last successful read
	knownAt    time.Time
	writes     WriteTimer
}

// New returns the page of a cluster.
func New(st Store, opts PageOptions) (*Page, error) {
	templates, err := template.New("").Funcs(template.FuncMap{
		"sentence":          status.Sentence,
		"lastResortWarning": func() string { return event.LastResortWarning },
		"bytes":             status.FormatBytes,
		"age":               func(s *status.Seconds) string { return status.FormatDuration(s.Duration()) },
		"phase":             func(d time.Duration) time.Duration { return d.Round(10 * time.Millisecond) },
		"customPriority":    func(priority int) bool { return priority != cluster.DefaultPriority },
	}).ParseFS(files, "page.html")
	if err != nil {
		return nil, fmt.Errorf("parse the status page: %w", err)
	}
	return &Page{store: st, opts: opts, templates: templates}, nil
}

// Serve registers the page at the root of mux, and its resources below /status/.
func (p *Page) Serve(mux *http.ServeMux) {
	mux.HandleFunc("GET /{$}", p.servePage)
	mux.HandleFunc("GET /status/events", p.serveEvents)
	mux.HandleFunc("GET /status/page.css", serveFile("page.css", "text/css"))
	mux.HandleFunc("GET /status/page.js", serveFile("page.js", "text/javascript"))
}

func setHeaders(w http.ResponseWriter, contentType string) {
	h := w.Header()
	h.Set("Content-Type", contentType+"; charset=utf-8")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Content-Security-Policy", contentSecurityPolicy)
}

func serveFile(name, contentType string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		data, _ := files.ReadFile(name) // embedded, so it can't fail
		setHeaders(w, contentType)
		_, _ = w.Write(data)
	}
}

func (p *Page) servePage(w http.ResponseWriter, r *http.Request) {
	var page bytes.Buffer
	data := map[string]any{"Name": p.opts.ClusterName, "Cluster": p.renderCluster(r.Context())}
	if err := p.templates.ExecuteTemplate(&page, "page", data); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	setHeaders(w, "text/html")
	_, _ = w.Write(page.Bytes())
}

// serveEvents sends the content of the page at each refresh, because the ages in it always change.
// The browser reconnects when the stream ends.
func (p *Page) serveEvents(w http.ResponseWriter, r *http.Request) {
	setHeaders(w, "text/event-stream")
	conn := http.NewResponseController(w)
	ticker := time.NewTicker(refreshInterval)
	defer ticker.Stop()

	for {
		// This replaces the server's deadline for the whole response.
		_ = conn.SetWriteDeadline(time.Now().Add(eventWriteTimeout))
		data := strings.ReplaceAll(string(p.renderCluster(r.Context())), "\n", "\ndata: ")
		if _, err := fmt.Fprintf(w, "data: %s\n\n", data); err != nil || conn.Flush() != nil {
			return
		}

		select {
		case <-ticker.C:
		case <-r.Context().Done():
			return
		}
	}
}

// content is the data of the template "cluster".
type content struct {
	Status  status.Status
	Changes []changeBar
	Backup  string // a sentence on the last backup, or ""
	Error   string // why there is no current report
	Age     string // age of Status and Changes if there is an Error; "" if they are current or missing
}

// renderCluster returns the content of the page, which is at most refreshInterval old.
func (p *Page) renderCluster(ctx context.Context) template.HTML {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.rendered != "" && time.Since(p.renderedAt) < refreshInterval {
		return p.rendered
	}

	// Other requests use the result too, so the cancellation of this request must not cancel the read.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), p.opts.StoreTimeout)
	defer cancel()
	data, err := p.load(ctx)
	switch {
	case err == nil:
		p.known, p.knownAt = data, time.Now()
	case p.knownAt.IsZero():
		data = content{Error: err.Error()}
	default:
		data = p.known
		data.Error, data.Age = err.Error(), status.FormatDuration(time.Since(p.knownAt))
	}

	var html strings.Builder
	if err := p.templates.ExecuteTemplate(&html, "cluster", data); err != nil {
		return template.HTML(template.HTMLEscapeString(err.Error()))
	}
	p.rendered = template.HTML(html.String()) // the template has escaped it
	p.renderedAt = time.Now()
	return p.rendered
}

func (p *Page) load(ctx context.Context) (content, error) {
	state, err := p.store.State(ctx)
	if err != nil {
		return content{}, fmt.Errorf("the store does not answer: %w", err)
	}
	if err := state.DataErr; err != nil {
		return content{}, fmt.Errorf("the cluster data can't be read: %w; %s", err, cluster.Repair(err))
	}

	opts := p.writes.Observe(state)
	opts.ClusterName = p.opts.ClusterName
	opts.Now = time.Now()
	snapshot, err := Load(ctx, p.store, state, opts)
	if err != nil {
		return content{}, err
	}
	return content{Status: snapshot.Status, Changes: chart(state.History().MasterChanges()), Backup: p.lastBackup()}, nil
}

func (p *Page) lastBackup() string {
	if p.opts.LastBackupFile == "" {
		return ""
	}
	file, err := os.Stat(p.opts.LastBackupFile)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "None is known."
	case err != nil:
		return "Unknown: " + err.Error()
	}
	ended := file.ModTime()
	return fmt.Sprintf("It ended %s ago, at %s.",
		status.FormatDuration(max(time.Since(ended), 0)), ended.UTC().Format("2006-01-02 15:04:05 MST"))
}
