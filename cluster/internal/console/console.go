// Package console is the web console of a node.
//
// It is a client of the HTTP API, like mqbctl, but calls the API's handler inside the process. So each
// page and action has the roles and the audit lines of the calls that it makes. The package only
// arranges their answers.
//
// Names, errors and payloads are foreign text. They reach a page only through html/template, and the
// content security policy allows no script but the embedded ones.
package console

import (
	"errors"
	"log/slog"
	"net/http"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/internal/security/auth"
)

// maxFormBytes limits a form (invariant 8). A browser may send three bytes for each one of a payload.
const maxFormBytes = 4 << 20

// The style attribute places the bars of graphs. It can load nothing, since all sources are this node.
const contentPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; style-src-attr 'unsafe-inline'; img-src 'self'; " +
	"connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// Config describes the node that serves the console.
type Config struct {
	Node, Cluster, Version string
	// Tokens returns the valid tokens; nil if the node has none.
	Tokens func() []*auth.Token
	Audit  *auth.Audit
	Log    *slog.Logger
}

type console struct {
	Config
	calls    http.Handler
	sessions *auth.Sessions
	// logins has a value for each login form that is being read.
	logins chan struct{}
}

// Handler serves the console, and passes all other requests on to calls. It fits api.Config.Console.
func (cfg Config) Handler(calls http.Handler) http.Handler {
	c := &console{Config: cfg, calls: calls, sessions: auth.NewSessions(cfg.Tokens), logins: make(chan struct{}, maxLogins)}

	mux := http.NewServeMux()
	mux.HandleFunc("GET /assets/{name}", serveAsset)
	mux.HandleFunc("GET /login", c.serveLogin)
	mux.HandleFunc("POST /login", c.signIn)
	mux.HandleFunc("POST /logout", c.signOut)
	mux.HandleFunc("POST "+api.ConsoleCodePath, c.serveCode)

	for pattern, handle := range map[string]func(*visit) error{
		"GET /{$}":                       showOverview,
		"GET /routes/{route}":            showRoute,
		"GET /routes/{route}/groups":     showGroups,
		"POST /routes/{route}/pause":     pauseRoute,
		"POST /routes/{route}/trigger":   triggerRoute,
		"POST /routes/{route}/resume":    resumeRoute,
		"GET /routes/{route}/rollback":   confirmRollback,
		"POST /routes/{route}/rollback":  rollBack,
		"POST /routes/{route}/blocking":  showBlocking,
		"POST /routes/{route}/set-aside": setAside,
		"GET /leases":                    showLeases,
		"GET /cluster":                   showCluster,
		"POST /nodes/{node}/drain":       drainNode,
		"POST /nodes/{node}/undrain":     undrainNode,
		"GET /dead-letters":              showLetters,
		"GET /dead-letters/confirm":      confirmLetters,
		"POST /dead-letters/replay":      replayLetters,
		"POST /dead-letters/purge":       purgeLetters,
		"GET /try":                       showTry,
		"POST /try":                      tryRoute,
	} {
		mux.HandleFunc(pattern, c.signedIn(handle))
	}

	origins := http.NewCrossOriginProtection()
	origins.SetDenyHandler(http.HandlerFunc(c.refuseOrigin))
	pages := origins.Handler(mux)

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// A session is not valid for the API, so a stolen cookie can't apply a route or fetch a backup.
		if _, pattern := mux.Handler(r); pattern == "" {
			calls.ServeHTTP(w, r)
			return
		}

		header := w.Header()
		header.Set("Content-Security-Policy", contentPolicy)
		header.Set("X-Content-Type-Options", "nosniff")
		header.Set("Referrer-Policy", "same-origin")
		header.Set("Cache-Control", "no-store")

		// The server would otherwise wait for a body that nobody has read, while the request counts against its limit.
		if r.ContentLength != 0 {
			header.Set("Connection", "close")
		}

		r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)
		pages.ServeHTTP(w, r)
	})
}

func (c *console) refuseOrigin(w http.ResponseWriter, r *http.Request) {
	err := errors.New("the request comes from another origin")
	c.Audit.Refused(r.RemoteAddr, r.Method+" "+r.URL.Path, err)
	http.Error(w, "forbidden: "+err.Error(), http.StatusForbidden)
}
