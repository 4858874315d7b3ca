package api

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/lifeline"
	"github.com/mqbridge/mqb/internal/security/auth"
)

// roleOf maps each call to the role that it needs. Calls that are not listed need Admin.
var roleOf = map[string]auth.Role{
	"GET /healthz": auth.None,
	"GET /readyz":  auth.None,

	"/":                                  auth.Read,
	"GET /metrics":                       auth.Read,
	"GET /v1/version":                    auth.Read,
	"GET /v1/contact":                    auth.Read,
	"GET /v1/outage":                     auth.Read,
	"GET /v1/leases":                     auth.Read,
	"GET /v1/nodes":                      auth.Read,
	"GET /v1/routes":                     auth.Read,
	"GET /v1/routes/{route}":             auth.Read,
	"GET /v1/routes/{route}/checkpoints": auth.Read,
	"GET /v1/routes/{route}/history":     auth.Read,
	"GET /v1/routes/{route}/once":        auth.Read,
	"GET /v1/routes/{route}/versions":    auth.Read,
	"GET /v1/routes/{route}/leftovers":   auth.Read,
	"GET /v1/history":                    auth.Read,
	"GET /v1/routes/{route}/steps":       auth.Read,
	"GET /v1/routes/{route}/sync":        auth.Read,
	"GET /v1/routes/{route}/groups":      auth.Read,
	"GET /v1/events":                     auth.Read,
	"GET /v1/doctor":                     auth.Read,
	"GET /v1/dead-letters":               auth.Read,

	"POST /v1/leave":                            auth.Operate,
	"POST /v1/nodes/{node}/drain":               auth.Operate,
	"POST /v1/nodes/{node}/undrain":             auth.Operate,
	"POST /v1/nodes/{node}/exclude":             auth.Operate,
	"POST /v1/nodes/{node}/include":             auth.Operate,
	"POST /v1/routes/{route}/move":              auth.Operate,
	"POST /v1/routes/{route}/release":           auth.Operate,
	"POST /v1/routes/{route}/pause":             auth.Operate,
	"POST /v1/routes/{route}/trigger":           auth.Operate,
	"POST /v1/routes/{route}/resume":            auth.Operate,
	"POST /v1/routes/{route}/checkpoints/reset": auth.Operate,
	"POST /v1/routes/{route}/checkpoints/set":   auth.Operate,
	"POST /v1/routes/{route}/checkpoints/cost":  auth.Operate,
	"POST /v1/routes/{route}/once/resolve":      auth.Operate,
	"POST /v1/routes/{route}/groups/hand-over":  auth.Operate,

	// Letters and previews contain records, so the role Read is not enough.
	"POST /v1/routes/{route}/dlq/list":      auth.Operate,
	"POST /v1/routes/{route}/dlq/show":      auth.Operate,
	"POST /v1/routes/{route}/dlq/replay":    auth.Operate,
	"POST /v1/routes/{route}/dlq/blocking":  auth.Operate,
	"POST /v1/routes/{route}/dlq/set-aside": auth.Operate,
	"POST /v1/routes/{route}/preview":       auth.Operate,

	// A check of a copy reads all records, and passes on the errors of their servers.
	"GET /v1/routes/{route}/verify": auth.Operate,
}

// lifelinePattern needs Admin, like all that only nodes do. It changes nothing, so it isn't audited.
const lifelinePattern = "GET " + lifeline.Path

type connKey struct{}

// withConn adds the connection to the context, since it has the state of the handshake.
func withConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// guard finds out who sends a request, and whether they may. Its fields are as in Config.
type guard struct {
	tokens              func() []*Token
	acceptsCertificates bool
	audit               *Audit
}

// authorize passes a request on if its client has the necessary role, and writes the audit
// log.
func (g *guard) authorize(mux *http.ServeMux, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, pattern := mux.Handler(r)
		need, listed := roleOf[pattern]
		if !listed {
			need = auth.Admin
		}

		if need == auth.None {
			next.ServeHTTP(w, r)
			return
		}

		action := r.Method + " " + r.URL.RequestURI()
		client, err := g.authenticate(r)
		if err != nil {
			g.audit.Refused(r.RemoteAddr, action, err)
			w.Header().Set("WWW-Authenticate", "Bearer")
			writeError(w, &Error{Message: "unauthorized: " + err.Error(), Code: CodeUnknownClient, Hint: g.accessHint()})
			return
		}

		if client.Role < need {
			err := errors.New(client.Name + " has the role " + client.Role.String() + ", but this needs " + need.String())
			g.audit.Refused(r.RemoteAddr, action, err)
			writeError(w, &Error{Message: "forbidden: " + err.Error(), Code: CodeForbidden, Hint: "use a token with that role"})
			return
		}

		if need == auth.Read || pattern == lifelinePattern {
			next.ServeHTTP(w, r)
			return
		}

		// The limit needs the server's own writer, so that it can close the connection.
		r.Body = http.MaxBytesReader(w, r.Body, maxBodyBytes)
		audited := &auditedWriter{ResponseWriter: w, status: http.StatusOK}
		next.ServeHTTP(audited, r.WithContext(context.WithValue(catalog.WithAuthor(r.Context(), client.Name), auditKey{}, audited)))
		g.audit.Done(client, r.RemoteAddr, action, audited.status, audited.attrs...)
	})
}

// identify adds the client to the context of a request, if the request has valid credentials.
func (g *guard) identify(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if client, err := g.authenticate(r); err == nil {
			r = r.WithContext(auth.WithClient(r.Context(), client))
		}

		next.ServeHTTP(w, r)
	})
}

// authenticate returns the client that sent a request. The console's calls have theirs in the context.
func (g *guard) authenticate(r *http.Request) (auth.Client, error) {
	if client, ok := auth.ClientFrom(r.Context()); ok {
		return client, nil
	}

	if g.tokens == nil && !g.acceptsCertificates {
		return auth.Client{Name: "anybody", Role: auth.Admin}, nil
	}

	conn, _ := r.Context().Value(connKey{}).(net.Conn)
	state, isTLS := auth.TLSState(conn)
	if isTLS && g.acceptsCertificates && len(state.VerifiedChains) > 0 {
		auth.Trust(conn)
		return auth.Client{Name: "certificate " + state.PeerCertificates[0].Subject.CommonName, Role: auth.Admin}, nil
	}

	if g.tokens == nil {
		return auth.Client{}, errors.New("no client certificate")
	}

	var token *auth.Token
	scheme, secret, sent := strings.Cut(r.Header.Get("Authorization"), " ")
	if sent && strings.EqualFold(scheme, "Bearer") {
		token = auth.FindSecret(g.tokens(), secret)
	} else if isTLS {
		token = auth.FindProven(g.tokens(), state)
	}

	switch {
	case token != nil:
		if token.Role > auth.Read { // read tokens are often shared, so their connections stay limited
			auth.Trust(conn)
		}

		return token.Client(), nil
	case sent:
		return auth.Client{}, errors.New("unknown token")
	}

	return auth.Client{}, errors.New("no token")
}

func (g *guard) maySeeRecords(r *http.Request) bool {
	client, err := g.authenticate(r)
	return err == nil && client.Role >= auth.Operate
}

func (g *guard) accessHint() string {
	const token = "use the token of the node: --token-file or MQBCTL_TOKEN_FILE"
	const certificate = "use a client certificate: --cert and --key, or MQBCTL_CERT and MQBCTL_KEY"
	switch {
	case !g.acceptsCertificates:
		return token
	case g.tokens == nil:
		return certificate
	}

	return certificate + "; or " + token
}

type auditKey struct{}

// auditedWriter keeps the status and the attributes for the audit log.
type auditedWriter struct {
	http.ResponseWriter
	status int
	attrs  []any
}

func (w *auditedWriter) WriteHeader(status int) {
	w.status = status
	w.ResponseWriter.WriteHeader(status)
}

// Unwrap is for http.ResponseController.
func (w *auditedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// addAuditAttrs adds attributes to the audit line of a request.
func addAuditAttrs(r *http.Request, attrs ...any) {
	if w, ok := r.Context().Value(auditKey{}).(*auditedWriter); ok {
		w.attrs = append(w.attrs, attrs...)
	}
}
