package console

import (
	"bytes"
	"cmp"
	"context"
	"embed"
	"encoding/base64"
	"html/template"
	"io/fs"
	"net/http"
	"net/url"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/internal/security/auth"
)

//go:embed templates
var templateFiles embed.FS

// templates has one set for each page, by the name of its file. They are parsed at the first visit, not at each start of a program.
var templates = sync.OnceValue(func() map[string]*template.Template {
	layout := template.Must(template.New("layout.html").Funcs(templateFuncs).ParseFS(templateFiles, "templates/layout.html", "templates/parts.html"))
	files, _ := fs.Glob(templateFiles, "templates/*.html")

	sets := map[string]*template.Template{}
	for _, file := range files {
		sets[strings.TrimSuffix(path.Base(file), ".html")] = template.Must(template.Must(layout.Clone()).ParseFS(templateFiles, file))
	}

	return sets
})

// visit is one request of a browser.
type visit struct {
	*console
	w http.ResponseWriter
	r *http.Request
	// ctx makes the calls of api those of who.
	ctx        context.Context
	api        *client.Client
	who        auth.Client
	hasSession bool
}

// live is the Refresh of pages that show the state of the cluster.
const live = 2

// page is what a handler shows.
type page struct {
	Template, Title string
	// Section is the entry of the navigation that the page belongs to.
	Section string
	// Refresh is the number of seconds after which the browser updates the page; 0 is never.
	Refresh int
	// Status is 200 by default.
	Status  int
	Content any
}

// frame is what the templates get.
type frame struct {
	page
	Node, Cluster, Version string
	Who                    auth.Client
	HasSession             bool
	Notice                 notice
	URL                    string
	Now                    time.Time
}

// CanOperate reports whether the client may steer the cluster and see records. The API enforces that for its calls.
// Errors may quote records, so the pages show them only to such clients.
func (f frame) CanOperate() bool { return f.Who.Role >= auth.Operate }

func (f frame) IsAdmin() bool { return f.Who.Role >= auth.Admin }

func (v *visit) query(name string) string { return strings.TrimSpace(v.r.Form.Get(name)) }

// routeName is not trimmed, since a name may end with a space.
func (v *visit) routeName() string { return v.r.Form.Get("route") }

// isPoll reports whether a live page asks for its next state.
func (v *visit) isPoll() bool { return v.r.Header.Get("Hx-Request") != "" }

func (v *visit) render(p page) {
	f := frame{page: p, Node: v.Node, Cluster: v.Cluster, Version: v.Version, Who: v.who, HasSession: v.hasSession, URL: v.r.URL.RequestURI(), Now: time.Now()}
	if !v.isPoll() {
		f.Notice = v.takeNotice()
	}

	var html bytes.Buffer
	if err := templates()[p.Template].Execute(&html, f); err != nil {
		v.Log.Error("console: cannot render a page", "page", p.Template, "error", err)
		http.Error(v.w, "cannot render the page (the log of the node has the cause)", http.StatusInternalServerError)
		return
	}

	v.w.Header().Set("Content-Type", "text/html; charset=utf-8")
	v.w.WriteHeader(cmp.Or(p.Status, http.StatusOK))
	_, _ = html.WriteTo(v.w) // fails only if the client is gone
}

// fail shows an error. A live page gets only its text, and keeps showing what it has, except in an outage.
func (v *visit) fail(err error) {
	if v.r.Method == http.MethodGet && v.showOutage(err) {
		return
	}

	failure := api.AsError(err)
	if v.isPoll() {
		http.Error(v.w, failure.Error(), failure.HTTPStatus())
		return
	}

	shown := page{Template: "error", Title: errorTitle(failure.Code), Status: failure.HTTPStatus(), Content: failure}
	if failure.Code == api.CodeUnreachable && v.r.Method == http.MethodGet {
		shown.Refresh = live
	}

	v.render(shown)
}

func errorTitle(code api.Code) string {
	switch code {
	case api.CodeForbidden:
		return "Your role doesn't allow this"
	case api.CodeNotFound:
		return "Not found"
	case api.CodeUnreachable:
		return "No answer"
	}

	return "That didn't work"
}

const (
	noticeCookie = "mqb_notice"
	// maxNoticeBytes keeps the cookie within the 4 KiB that browsers store.
	maxNoticeBytes = 2000
)

// notice is the result of an action, for the page that follows it.
type notice struct {
	// Tone is ok or warning.
	Tone, Text string
}

// redirect ends an action, so that loading the page again doesn't repeat it.
func (v *visit) redirect(target string, result notice) {
	text := result.Tone + " " + result.Text
	setCookie(v.w, v.r, noticeCookie, base64.RawURLEncoding.EncodeToString([]byte(text[:min(len(text), maxNoticeBytes)])), time.Minute)
	http.Redirect(v.w, v.r, target, http.StatusSeeOther) // #nosec G710 -- the handlers build paths of this node
}

func (v *visit) takeNotice() notice {
	text, err := base64.RawURLEncoding.DecodeString(readCookie(v.r, noticeCookie))
	if err != nil || len(text) == 0 {
		return notice{}
	}

	setCookie(v.w, v.r, noticeCookie, "", 0)
	tone, message, _ := strings.Cut(strings.ToValidUTF8(string(text), ""), " ")
	return notice{tone, message}
}

func routeURL(name string) string { return "/routes/" + url.PathEscape(name) }

// link returns a path with a query of names and values. It leaves out empty values.
func link(path string, pairs ...string) string {
	query := url.Values{}
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			query.Set(pairs[i], pairs[i+1])
		}
	}

	return (&url.URL{Path: path, RawQuery: query.Encode()}).String()
}
