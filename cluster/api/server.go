package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/api/internal/doctor"
	"github.com/mqbridge/mqb/cluster/api/internal/redact"
	"github.com/mqbridge/mqb/cluster/api/internal/view"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/events"
	"github.com/mqbridge/mqb/cluster/internal/slowcall"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// Limits of the server (invariant 8). They protect the node from stuck or hostile clients, and
// are far above what others need.
const (
	maxBodyBytes   = 2*route.MaxFileBytes + 64<<10 // a file as a JSON string
	maxHeaderBytes = 16 << 10
	maxConnections = 512
	maxRequests    = 64
	headerTimeout  = 5 * time.Second
	readTimeout    = 30 * time.Second
	writeTimeout   = 60 * time.Second
	idleTimeout    = 2 * time.Minute
	// requestTimeout is shorter than writeTimeout, so that a request that timed out still gets an
	// answer.
	requestTimeout = 30 * time.Second
)

// Config has the dependencies and settings of a Server.
type Config struct {
	Catalog     *catalog.Catalog
	Coordinator lease.Coordinator
	Keys        lease.Keys
	Node        string
	Cluster     string
	Version     string
	// Instance identifies this start of the node.
	Instance string
	// Hosts are the advertised names of this node. Clients may also use localhost and IP
	// addresses.
	Hosts []string
	// Tokens returns the currently valid tokens.
	Tokens func() []*Token
	// ClientCertificates accepts clients with a verified certificate as admins. If Tokens is
	// also set, either is enough. Without both, every client is an admin.
	ClientCertificates bool
	// Audit logs refusals and changes; nil writes to Log.
	Audit *Audit
	// Ready returns why this node is not ready; nil if it is.
	Ready func(ctx context.Context) error
	// LacksCoordinator is cluster.Node.LacksCoordinator; nil means never.
	LacksCoordinator func() bool
	// Local is shown while the coordinator doesn't answer; nil turns that off. It needs LacksCoordinator.
	Local LocalNode
	// Leave makes this node hand over its partitions before it stops.
	Leave func(ctx context.Context) error
	// Voters returns the known members of the embedded raft, and whether they vote; nil
	// without one.
	Voters func(ctx context.Context) map[string]bool
	// RemoveMember removes a node from the embedded raft; nil without one.
	RemoveMember func(ctx context.Context, node string) error
	// Metrics serves /metrics; nil turns it off.
	Metrics http.Handler
	// Lifeline serves lifeline.Path; nil turns it off.
	Lifeline http.Handler
	// Console returns the web console, given the handler of the API. The console passes on the requests
	// that aren't for its pages. nil turns it off.
	Console func(calls http.Handler) http.Handler
	// Events has the recent events of this node; nil for none.
	Events *events.Ring
	// Pulses measures the age of statuses; nil if nothing does.
	Pulses *lease.PulseWatch
	// Rates measures how fast routes write; nil if nothing does.
	Rates *RateWatch
	// StepCounts is actors.Node.StepCounts; nil if this node runs no partitions.
	StepCounts func(route, uid string, generation uint64) []actors.StepCount
	// Vitals measures this node for doctor; nil turns that off.
	Vitals func(ctx context.Context) Vitals
	// Members lists the members of the embedded raft; nil without one.
	Members func(ctx context.Context) []Member
	// Digests returns a digest of the state of each member of the embedded raft, or "" if it is unknown; nil without one.
	Digests func(ctx context.Context) (map[string]string, error)
	// Etcd is the coordinator if that is etcd, else nil.
	Etcd Etcd
	// Backup writes the state of the embedded raft; nil without one.
	Backup func(ctx context.Context, w io.Writer) error
	// Peer sends a GET request to another node; nil uses plain HTTP. The caller closes the
	// body.
	Peer func(ctx context.Context, address, path string) (*http.Response, error)
	// Contact is like Peer, but keeps its connections. AskContact uses it; nil uses Peer.
	Contact func(ctx context.Context, address, path string) (*http.Response, error)
	Log     *slog.Logger
}

// Server is the HTTP API of a node.
type Server struct {
	cfg       Config
	guard     *guard
	peers     *peerClient
	views     *view.Reader
	doctor    *doctor.Doctor
	previewer *previewer
	verifier  *verifier

	letters, lettersOnNode  *letterCounter
	requestSlots, syncSlots chan struct{}
}

// New returns a server. It need not be closed.
func New(cfg Config) *Server {
	if cfg.Audit == nil {
		cfg.Audit = NewAudit(cfg.Log)
	}

	if cfg.Peer == nil {
		cfg.Peer = requestPeer
	}

	if cfg.Contact == nil {
		cfg.Contact = cfg.Peer
	}

	peers := &peerClient{node: cfg.Node, cluster: cfg.Cluster, coordinator: cfg.Coordinator, keys: cfg.Keys, get: cfg.Peer}
	views := &view.Reader{Catalog: cfg.Catalog, Coordinator: cfg.Coordinator, Keys: cfg.Keys, Pulses: cfg.Pulses, Rates: cfg.Rates}
	s := &Server{
		cfg: cfg, peers: peers, views: views,
		guard:         &guard{tokens: cfg.Tokens, acceptsCertificates: cfg.ClientCertificates, audit: cfg.Audit},
		previewer:     &previewer{catalog: cfg.Catalog, peers: peers, slots: make(chan struct{}, maxPreviews)},
		verifier:      &verifier{catalog: cfg.Catalog, peers: peers, log: cfg.Log, quickSlots: make(chan struct{}, wire.MaxQuickChecks)},
		letters:       &letterCounter{catalog: cfg.Catalog, views: views, client: peers, log: cfg.Log},
		lettersOnNode: &letterCounter{catalog: cfg.Catalog, views: views, client: peers, log: cfg.Log, onlyOnNode: true},
		requestSlots:  make(chan struct{}, maxRequests),
		syncSlots:     make(chan struct{}, wire.MaxSyncReads),
	}
	s.doctor = s.newDoctor()

	return s
}

// HTTP returns an HTTP server with limits for time, size and connections. The caller starts
// and stops it.
func (s *Server) HTTP() *http.Server {
	var open atomic.Int64
	server := s.newHTTPServer(s.Handler())
	server.ConnContext = withConn
	server.ConnState = func(c net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew:
			if open.Add(1) > maxConnections {
				_ = c.Close()
			}
		case http.StateClosed, http.StateHijacked:
			open.Add(-1)
		}
	}

	return server
}

// MetricsHTTP returns an HTTP server that serves only metrics and health checks, without
// authentication.
func (s *Server) MetricsHTTP() *http.Server {
	mux := http.NewServeMux()
	s.handleMonitoring(mux)
	return s.newHTTPServer(mux)
}

func (s *Server) newHTTPServer(handler http.Handler) *http.Server {
	return &http.Server{
		Handler: handler, MaxHeaderBytes: maxHeaderBytes, ReadHeaderTimeout: headerTimeout, ReadTimeout: readTimeout,
		WriteTimeout: writeTimeout, IdleTimeout: idleTimeout, ErrorLog: slog.NewLogLogger(s.cfg.Log.Handler(), slog.LevelDebug),
	}
}

// handleMonitoring registers metrics and health checks.
func (s *Server) handleMonitoring(mux *http.ServeMux) {
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /readyz", s.serveReadyz)
	if s.cfg.Metrics != nil {
		mux.Handle("GET /metrics", s.cfg.Metrics)
	}
}

// Handler serves the API, /healthz, /readyz and /metrics.
func (s *Server) Handler() http.Handler {
	routes, checkpoints := routeCalls{s.cfg.Catalog}, checkpointCalls{Positions{s.cfg.Catalog}}
	orders := orderCalls{s.cfg.Catalog, s.cfg.Voters, s.cfg.RemoveMember}

	mux := http.NewServeMux()
	s.handleMonitoring(mux)
	for pattern, f := range map[string]func(*http.Request) (any, error){
		"GET /v1/version":                           s.getVersion,
		"GET /v1/contact":                           s.getContact,
		"GET /v1/outage":                            s.getOutage,
		"GET /v1/leases":                            s.listLeases,
		"GET /v1/nodes":                             s.listNodes,
		"POST /v1/leave":                            s.leaveCluster,
		"GET /v1/routes":                            s.listRoutes,
		"GET /v1/routes/{route}":                    s.getRoute,
		"DELETE /v1/routes/{route}":                 routes.deleteRoute,
		"GET /v1/routes/{route}/checkpoints":        checkpoints.listCheckpoints,
		"POST /v1/routes/{route}/checkpoints/reset": withBody(checkpoints.resetCheckpoints),
		"POST /v1/routes/{route}/checkpoints/cost":  withBody(checkpoints.estimateMove),
		"POST /v1/apply":                            routes.applyFile,
		"POST /v1/validate":                         routes.validateFile,
		"POST /v1/explain":                          routes.explainFile,

		"POST /v1/nodes/{node}/drain":     orders.drainNode,
		"POST /v1/nodes/{node}/undrain":   orders.undrainNode,
		"POST /v1/nodes/{node}/exclude":   withBody(orders.excludeNode),
		"POST /v1/nodes/{node}/include":   withBody(orders.includeNode),
		"DELETE /v1/nodes/{node}":         orders.removeNode,
		"POST /v1/routes/{route}/move":    withBody(orders.movePartition),
		"POST /v1/routes/{route}/release": withBody(orders.releasePartition),
		"POST /v1/routes/{route}/pause":   orders.pauseRoute,
		"POST /v1/routes/{route}/trigger": orders.triggerRoute,
		"POST /v1/routes/{route}/resume":  orders.resumeRoute,

		"GET /v1/routes/{route}/history":            s.listHistory,
		"GET /v1/history":                           s.listHistories,
		"GET /v1/events":                            s.listEvents,
		"GET /v1/doctor":                            s.runDoctor,
		"POST /v1/routes/{route}/checkpoints/set":   withBody(checkpoints.setCheckpoint),
		"POST /v1/routes/{route}/checkpoints/adopt": withBody(checkpoints.adoptCheckpoints),
		"POST /v1/checkpoints/prune":                checkpoints.pruneCheckpoints,

		"GET /v1/routes/{route}/versions":  routes.listVersions,
		"POST /v1/routes/{route}/rollback": withBody(routes.rollBack),
		"GET /v1/routes/{route}/leftovers": routes.listLeftovers,
		"POST /v1/routes/{route}/purge":    withBody(routes.purgeRoute),

		"GET /v1/routes/{route}/steps":         s.listSteps,
		"GET /v1/routes/{route}/sync":          s.getSync,
		"POST /v1/routes/{route}/preview":      withBody(s.previewer.previewRoute),
		"GET /v1/routes/{route}/preview/local": s.previewer.previewForPeer,

		"GET /v1/routes/{route}/groups":            s.listGroups,
		"POST /v1/routes/{route}/groups/hand-over": withBody(s.handOverGroup),

		"GET /v1/routes/{route}/once":          s.listDoubts,
		"POST /v1/routes/{route}/once/resolve": withBody(s.resolveDoubt),
		"DELETE /v1/routes/{route}/once":       s.forgetEffects,
	} {
		mux.HandleFunc(pattern, s.handleJSON(f))
	}

	if s.cfg.Lifeline != nil {
		mux.Handle(lifelinePattern, s.cfg.Lifeline)
	}

	s.handleDLQ(mux)
	mux.HandleFunc("GET /v1/backup", s.writeBackup)
	mux.HandleFunc("GET /v1/routes/{route}/verify", s.serveVerify)
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		writeError(w, &Error{Message: fmt.Sprintf("unknown call %s %s", r.Method, r.URL.Path), Code: CodeNotFound})
	})
	// A web page in an operator's browser must not control the cluster. It could use a name
	// that resolves to this node, or send requests from another origin.
	handler := s.guard.authorize(mux, http.NewCrossOriginProtection().Handler(mux))
	if s.cfg.Console != nil {
		handler = s.guard.identify(s.cfg.Console(handler))
	}

	return s.limitRequests(s.checkHost(handler))
}

// limitRequests limits the number of concurrent requests.
func (s *Server) limitRequests(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Requests pile up in an outage, and a refusal of this one would stop the runs of all nodes.
		if r.Method == http.MethodGet && r.URL.Path == contactPath {
			next.ServeHTTP(w, r)
			return
		}

		select {
		case s.requestSlots <- struct{}{}:
			defer func() { <-s.requestSlots }()
			next.ServeHTTP(w, r)
		default:
			writeError(w, &Error{Message: fmt.Sprintf("too many requests at once: the limit is %d", maxRequests), Code: CodeUnreachable, Hint: "try again"})
		}
	})
}

// checkHost refuses requests with a foreign name in the Host header. A web page can make its
// own name resolve to 127.0.0.1, but the browser still sends that name. IP addresses are safe.
func (s *Server) checkHost(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := r.Host
		if h, _, err := net.SplitHostPort(host); err == nil {
			host = h
		}

		host = strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
		isHost := func(name string) bool { return strings.EqualFold(host, name) }
		if _, err := netip.ParseAddr(host); err == nil || isHost("localhost") || slices.ContainsFunc(s.cfg.Hosts, isHost) {
			next.ServeHTTP(w, r)
			return
		}

		writeError(w, &Error{
			Message: "the Host header has a name that this node does not know", Code: CodeRefused,
			Hint: "use the IP address of the node, or start it with --advertise NAME:PORT",
		})
	})
}

func (s *Server) serveReadyz(w http.ResponseWriter, r *http.Request) {
	if s.cfg.Ready != nil {
		if err := s.cfg.Ready(r.Context()); err != nil {
			writeError(w, &Error{Message: err.Error(), Code: CodeUnreachable})
			return
		}
	}

	_, _ = fmt.Fprintln(w, "ready")
}

func (s *Server) handleJSON(f func(*http.Request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		timeout := requestTimeout
		if slowcall.Is(r) {
			timeout = slowcall.Timeout
			extendDeadlines(w, timeout)
		}

		ctx, cancel := context.WithTimeout(r.Context(), timeout)
		defer cancel()
		if s.guard.maySeeRecords(r) {
			ctx = redact.WithFullText(ctx)
		}

		r = r.WithContext(ctx)
		s.signAnswer(w)
		v, err := s.callWatched(r, f)
		if e := AsError(err); e != nil && e.Code == CodeFailed {
			s.cfg.Log.Warn("request failed", "method", r.Method, "path", r.URL.Path, "error", e.Message)
		}

		switch {
		case !redact.HasFullText(ctx):
			writeRedacted(w, v, err)
		case err != nil:
			writeError(w, AsError(err))
		default:
			writeJSON(w, http.StatusOK, v)
		}
	}
}

// extendDeadlines lets a request take this long. At the read deadline, the server would take the client for gone.
func extendDeadlines(w http.ResponseWriter, timeout time.Duration) {
	deadlines, end := http.NewResponseController(w), time.Now().Add(timeout+writeTimeout)
	_, _ = deadlines.SetReadDeadline(end), deadlines.SetWriteDeadline(end)
}

// withBody decodes the JSON body of a request for its handler.
func withBody[T any](handle func(*http.Request, T) (any, error)) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		var body T
		if err := readJSON(r, &body); err != nil {
			return nil, err
		}

		return handle(r, body)
	}
}

func writeError(w http.ResponseWriter, e *Error) { writeJSON(w, e.HTTPStatus(), e) }

func writeJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(v) // fails only if the client is gone
}

// readJSON decodes the body of a request. An empty body leaves v unchanged.
func readJSON(r *http.Request, v any) error {
	dec := json.NewDecoder(r.Body)
	dec.DisallowUnknownFields()
	err := dec.Decode(v)
	var tooBig *http.MaxBytesError
	switch {
	case err == nil, errors.Is(err, io.EOF):
		return nil
	case errors.As(err, &tooBig):
		return &Error{Message: fmt.Sprintf("the request is larger than %d bytes", tooBig.Limit), Code: CodeUsage}
	}

	// The decoder may name the type, and clients know it by its alias.
	return &Error{Message: "invalid request body: " + strings.Replace(err.Error(), "of type wire.", "of type api.", 1), Code: CodeUsage}
}

// catchPanic turns a panic into an error, and must be deferred. The console and the count of dead letters run
// connectors in goroutines that net/http doesn't protect. Only the log gets the value, since it may quote a record.
func catchPanic(err *error, log *slog.Logger, node string) {
	if value := recover(); value != nil {
		log.Error("request ended by a panic", "error", value, "stack", string(debug.Stack()))
		*err = fmt.Errorf("internal error: see the log of node %s", node)
	}
}
