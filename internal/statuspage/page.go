// Package statuspage shows the state of a cluster in a browser: the role of each process, what
// would happen if the master died now, each problem, and how long the last changes of master
// took. It changes nothing.
package statuspage

import (
	"bytes"
	"context"
	"embed"
	"fmt"
	"html/template"
	"net/http"
	"strings"
	"sync"
	"time"

	"stolon/internal/cluster"
	"stolon/internal/look"
	"stolon/internal/report"
	"stolon/internal/store"
)

//go:embed page.html page.css page.js
var files embed.FS

const (
	// freshness is how long all browsers get the result of one read of the store.
	freshness = time.Second
	// mostChanges is the number of changes of master that the page shows.
	mostChanges = 8
)

// Page is the status page of one cluster.
type Page struct {
	store     *store.Client
	name      string
	timeout   time.Duration // of each request to the store
	templates *template.Template

	mu   sync.Mutex // held while the store is read, so that concurrent requests share the result
	html []byte
	read time.Time
}

// New returns the page of the cluster with this name.
func New(st *store.Client, name string, storeTimeout time.Duration) (*Page, error) {
	t, err := template.New("").Funcs(template.FuncMap{
		"bytes": report.Bytes, "age": func(s *report.Seconds) string { return report.Ago(time.Duration(*s)) },
		"unusual": func(priority int) bool { return priority != cluster.DefaultPriority },
	}).ParseFS(files, "page.html")
	if err != nil {
		return nil, err
	}
	return &Page{store: st, name: name, timeout: storeTimeout, templates: t}, nil
}

// Serve registers the page at the root of mux, and its files below /status/.
func (p *Page) Serve(mux *http.ServeMux) {
	mux.HandleFunc("GET /{$}", p.whole)
	mux.HandleFunc("GET /status/events", p.events)
	for name, kind := range map[string]string{"page.css": "text/css", "page.js": "text/javascript"} {
		mux.HandleFunc("GET /status/"+name, func(w http.ResponseWriter, _ *http.Request) {
			text, _ := files.ReadFile(name) // embedded, so it can't fail
			head(w, kind)
			_, _ = w.Write(text)
		})
	}
}

// head sets the headers of every response. They forbid the page to load anything from elsewhere.
func head(w http.ResponseWriter, kind string) {
	h := w.Header()
	h.Set("Content-Type", kind+"; charset=utf-8")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Content-Security-Policy", "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; frame-ancestors 'none'")
}

func (p *Page) whole(w http.ResponseWriter, r *http.Request) {
	var b bytes.Buffer
	if err := p.templates.ExecuteTemplate(&b, "page", map[string]any{"Name": p.name, "Cluster": template.HTML(p.cluster(r.Context()))}); err != nil { // escaped by the template "cluster"
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	head(w, "text/html")
	_, _ = w.Write(b.Bytes())
}

// events sends the page's content once per second, because the times in it change. When the
// connection ends, the browser connects again.
func (p *Page) events(w http.ResponseWriter, r *http.Request) {
	head(w, "text/event-stream")
	conn := http.NewResponseController(w)
	tick := time.NewTicker(freshness)
	defer tick.Stop()
	for {
		_ = conn.SetWriteDeadline(time.Now().Add(10 * time.Second)) // otherwise the deadline of the whole response would apply
		text := strings.ReplaceAll(string(p.cluster(r.Context())), "\n", "\ndata: ")
		if _, err := fmt.Fprintf(w, "data: %s\n\n", text); err != nil || conn.Flush() != nil {
			return
		}
		select {
		case <-tick.C:
		case <-r.Context().Done():
			return
		}
	}
}

// content is the data of the template "cluster".
type content struct {
	Report  report.Report
	Changes []change
	Error   string // why there is no report
}

// change is a change of master with its drawing, which is 100 wide. Unknown times are "".
type change struct {
	report.MasterChange
	ElectionTook, PromotionTook, SynchronizationTook, OutageTook string
	// Split is where the election ends in the drawing, Promoted where the promotion does, and End
	// where commits are acknowledged again. All changes have the same scale. 0 means unknown.
	Split, Promoted, End float64
}

// cluster returns the content of the page as HTML, which is at most freshness old.
func (p *Page) cluster(ctx context.Context) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.html != nil && time.Since(p.read) < freshness {
		return p.html
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), p.timeout) // other requests use the result too
	defer cancel()
	c, err := p.look(ctx)
	if err != nil {
		c = content{Error: err.Error()}
	}
	var b bytes.Buffer
	if err := p.templates.ExecuteTemplate(&b, "cluster", c); err != nil {
		return []byte(template.HTMLEscapeString(err.Error()))
	}
	p.html, p.read = b.Bytes(), time.Now()
	return p.html
}

func (p *Page) look(ctx context.Context) (content, error) {
	snap, err := p.store.List(ctx, p.store.Base())
	if err != nil {
		return content{}, fmt.Errorf("the store does not answer: %w", err)
	}
	now, err := look.At(ctx, p.store, p.store.Decode(snap), report.In{Name: p.name, Now: time.Now(), StoreTimeout: p.timeout})
	switch {
	case now.State.DataErr != nil:
		return content{}, fmt.Errorf("the cluster data can't be read: %w; %s", err, cluster.Repair(err))
	case err != nil:
		return content{}, err
	}
	return content{Report: now.Report, Changes: drawn(report.MasterChanges(now.State.History()))}, nil
}

// drawn returns the last changes of master for drawing. It leaves out changes whose beginning is
// no longer recorded, and those that were followed by another change before clients had a master.
func drawn(all []report.MasterChange) []change {
	var out []change
	for i, c := range all {
		if c.Cut == nil || c.Routed == nil && i > 0 || len(out) == mostChanges {
			continue
		}
		out = append(out, change{
			MasterChange:        c,
			ElectionTook:        took(c.Election()),
			PromotionTook:       took(c.Promotion()),
			SynchronizationTook: took(c.Synchronization()),
			OutageTook:          took(c.Outage()),
		})
	}
	scale(out)
	return out
}

// leastDrawn is the smallest width of a phase, so that it stays visible.
const leastDrawn = 1.5

// scale sets the positions in the drawings, so that the longest change has the full width.
func scale(changes []change) {
	longest := time.Duration(0)
	for _, c := range changes {
		outage, _ := c.Outage()
		longest = max(longest, outage)
	}
	for i, c := range changes {
		election, _ := c.Election()
		if outage, known := c.Outage(); known && outage > 0 {
			end := max(2*leastDrawn, 100*float64(outage)/float64(longest))
			synchronization, _ := c.Synchronization()
			promoted := max(2*leastDrawn, end*(1-float64(synchronization)/float64(outage)))
			changes[i].End = end
			changes[i].Promoted = promoted
			changes[i].Split = min(max(leastDrawn, end*float64(election)/float64(outage)), promoted-leastDrawn)
		}
	}
}

func took(d time.Duration, known bool) string {
	if !known {
		return ""
	}
	return d.Round(10 * time.Millisecond).String()
}
