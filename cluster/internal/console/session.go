package console

import (
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/internal/security/auth"
)

const sessionCookie = "mqb_session"

// Anybody can send a login form. These limits keep slow ones from taking the node's requests away from others.
const (
	maxLoginBytes = 32 << 10
	maxLogins     = 8
	loginTimeout  = 5 * time.Second
)

// cookieName adds the port. Browsers share cookies between the ports of a host, which may belong to several clusters.
func cookieName(r *http.Request, name string) string {
	_, port, _ := net.SplitHostPort(r.Host)
	return name + port
}

func readCookie(r *http.Request, name string) string {
	cookie, err := r.Cookie(cookieName(r, name))
	if err != nil {
		return ""
	}

	return cookie.Value
}

// setCookie removes the cookie if value is empty. SameSite is Lax, so that a link in an alert opens signed in.
func setCookie(w http.ResponseWriter, r *http.Request, name, value string, life time.Duration) {
	if value == "" {
		life = -time.Second
	}

	// A node without a certificate listens only on loopback. Behind a proxy, the origin tells the scheme.
	isSecure := r.TLS != nil || strings.HasPrefix(r.Header.Get("Origin"), "https://")
	http.SetCookie(w, &http.Cookie{ // #nosec G124 -- see isSecure
		Name: cookieName(r, name), Value: value, Path: "/", MaxAge: int(life.Seconds()),
		HttpOnly: true, Secure: isSecure, SameSite: http.SameSiteLaxMode,
	})
}

// signedIn serves a page or an action to clients with a session, a token or a certificate.
func (c *console) signedIn(handle func(*visit) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		who, hasSession := c.sessions.Find(readCookie(r, sessionCookie))
		if !hasSession {
			var ok bool
			if who, ok = auth.ClientFrom(r.Context()); !ok {
				c.askToSignIn(w, r)
				return
			}
		}

		v := &visit{
			console: c, w: w, r: r, ctx: auth.WithClient(r.Context(), who), who: who, hasSession: hasSession,
			api: client.NewWithTransport(localTransport{c.calls, r.RemoteAddr}),
		}
		if err := r.ParseForm(); err != nil {
			v.fail(&api.Error{Message: "the form is invalid or too large: " + err.Error(), Code: api.CodeUsage})
			return
		}

		if err := handle(v); err != nil {
			v.fail(err)
		}
	}
}

type loginPage struct {
	// Next is the page that the client has asked for.
	Next    string
	Refused bool
}

func (c *console) askToSignIn(w http.ResponseWriter, r *http.Request) {
	c.Audit.Refused(r.RemoteAddr, r.Method+" "+r.URL.Path, errors.New("not signed in"))

	next := "/"
	if r.Method == http.MethodGet {
		next = r.URL.RequestURI()
	}

	c.renderLogin(w, r, http.StatusUnauthorized, loginPage{Next: next})
}

func (c *console) serveLogin(w http.ResponseWriter, r *http.Request) {
	c.renderLogin(w, r, http.StatusOK, loginPage{Next: "/"})
}

func (c *console) renderLogin(w http.ResponseWriter, r *http.Request, status int, content loginPage) {
	if status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}

	(&visit{console: c, w: w, r: r}).render(page{Template: "login", Title: "Sign in", Status: status, Content: content})
}

func (c *console) signIn(w http.ResponseWriter, r *http.Request) {
	select {
	case c.logins <- struct{}{}:
		defer func() { <-c.logins }()
	default:
		http.Error(w, "too many logins at once (try again)", http.StatusTooManyRequests)
		return
	}

	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(loginTimeout))
	r.Body = http.MaxBytesReader(w, r.Body, maxLoginBytes)
	next := localPath(r.PostFormValue("next"))

	session, who, ok := c.sessions.Start(strings.TrimSpace(r.PostFormValue("secret")))
	if !ok {
		c.Audit.Refused(r.RemoteAddr, "POST /login", errors.New("unknown token or code"))
		c.renderLogin(w, r, http.StatusUnauthorized, loginPage{Next: next, Refused: true})
		return
	}

	c.Audit.Done(who, r.RemoteAddr, "POST /login", http.StatusSeeOther)
	setCookie(w, r, sessionCookie, session, auth.SessionLife)
	http.Redirect(w, r, next, http.StatusSeeOther) // #nosec G710 -- see localPath
}

// localPath returns the path if it leads to this node, else that of the overview. Browsers read a
// backslash as a slash, and ignore tabs and line breaks.
func localPath(path string) string {
	if !strings.HasPrefix(path, "/") || strings.HasPrefix(path, "//") || strings.ContainsAny(path, "\\\t\r\n") {
		return "/"
	}

	return path
}

func (c *console) signOut(w http.ResponseWriter, r *http.Request) {
	c.sessions.End(readCookie(r, sessionCookie))
	setCookie(w, r, sessionCookie, "", 0)
	http.Redirect(w, r, "/login", http.StatusSeeOther)
}

// serveCode needs a token or a certificate. A session could otherwise renew itself forever.
func (c *console) serveCode(w http.ResponseWriter, r *http.Request) {
	who, ok := auth.ClientFrom(r.Context())
	if !ok {
		c.calls.ServeHTTP(w, r) // it refuses the client, and says why
		return
	}

	// The code is in the fragment, which no proxy logs and no preview of a link uses up.
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(api.ConsoleCode{Path: "/login#" + c.sessions.NewCode(who)})
	c.Audit.Done(who, r.RemoteAddr, "POST "+api.ConsoleCodePath, http.StatusOK)
}
