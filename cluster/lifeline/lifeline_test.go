package lifeline

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/memory"
)

// peer is the server of a watched process.
type peer struct {
	listener net.Listener
	stop     context.CancelFunc // ends its lifelines in order

	mu       sync.Mutex
	handler  http.Handler
	accepted []*net.TCPConn
}

func startPeer(t *testing.T, instance string) *peer {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	open, stop := context.WithCancel(t.Context())
	p := &peer{listener: listener, stop: stop, handler: Handler(open, instance)}
	server := &http.Server{Handler: p, ConnContext: func(ctx context.Context, conn net.Conn) context.Context {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.accepted = append(p.accepted, conn.(*net.TCPConn))
		return ctx
	}}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
	return p
}

func (p *peer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	handler := p.handler
	p.mu.Unlock()
	handler.ServeHTTP(w, r)
}

func (p *peer) replace(handler http.Handler) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.handler = handler
}

// closeConnections sends a FIN, as the kernel does for a dead process, or a reset.
func (p *peer) closeConnections(reset bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, conn := range p.accepted {
		if reset {
			_ = conn.SetLinger(0)
		}

		_ = conn.Close()
	}
}

func TestOnlyAProcessThatIsKnownToBeGoneLosesItsLease(t *testing.T) {
	kill := func(p *peer) { _ = p.listener.Close(); p.closeConnections(false) }
	for name, c := range map[string]struct {
		answersAs string
		event     func(*peer)
		isGone    bool
	}{
		"killed": {"i2", kill, true},
		"killed and started again": {"i2", func(p *peer) {
			p.replace(Handler(t.Context(), "next"))
			p.closeConnections(false)
		}, true},
		"only the connection ends":    {"i2", func(p *peer) { p.closeConnections(false) }, false},
		"a firewall rejects packets":  {"i2", func(p *peer) { _ = p.listener.Close(); p.closeConnections(true) }, false},
		"it closes its port in order": {"i2", func(p *peer) { _ = p.listener.Close(); p.stop() }, false},
		"the address was never its":   {"somebody else", kill, false},
		"it refuses the token now": {"i2", func(p *peer) {
			p.replace(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) }))
			p.closeConnections(false)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			other, coordinator, keys := startPeer(t, c.answersAs), memory.New(), lease.NewKeys("c")
			defer coordinator.Close()

			register(t, coordinator, keys, lease.Node{Name: "n1", Instance: "i1", Address: "here"})
			register(t, coordinator, keys, lease.Node{Name: "n2", Instance: "i2", Address: other.listener.Addr().String()})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()

			// The event follows the first answer. A watcher that asks a third time has let it pass.
			var calls int
			watcher := Watcher{Node: "n1", Coordinator: coordinator, Keys: keys, Log: slog.New(slog.DiscardHandler)}
			watcher.Peer = func(ctx context.Context, address, path string) (*http.Response, error) {
				request, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+path, nil)
				request.Close = true
				response, err := http.DefaultClient.Do(request)
				calls++
				switch {
				case calls == 1:
					c.event(other)
				case !c.isGone && (calls == 3 || err == nil && response.Header.Get(InstanceHeader) == "i2"):
					cancel()
				}

				return response, err
			}
			_, revision, _ := coordinator.Get(ctx, keys.Node("n2"))
			deleted := coordinator.Watch(ctx, keys.Node("n2"), revision+1)
			go func() {
				<-deleted
				cancel()
			}()
			watcher.Run(ctx)

			if kv, _, err := coordinator.Get(t.Context(), keys.Node("n2")); err != nil || (kv == nil) != c.isGone || calls < 2 {
				t.Errorf("after %d calls, the lease has ended: %v, want %v (%v)", calls, kv == nil, c.isGone, err)
			}
		})
	}
}

func register(t *testing.T, coordinator lease.Coordinator, keys lease.Keys, node lease.Node) {
	t.Helper()
	id, err := coordinator.Grant(t.Context(), time.Hour)
	if err == nil {
		_, err = coordinator.Txn(t.Context(), nil, []lease.Op{lease.PutLeased(keys.Node(node.Name), lease.Encode(node), id)})
	}

	if err != nil {
		t.Fatal(err)
	}
}

func TestANodeWatchesItsSuccessorsUnlessTheyShareAnAddress(t *testing.T) {
	coordinator, keys := memory.New(), lease.NewKeys("c")
	defer coordinator.Close()

	for i, address := range []string{"a", "shared", "b", "c", "d", "e", "shared"} {
		register(t, coordinator, keys, lease.Node{Name: fmt.Sprint("n", i), Address: address})
	}

	nodes := lease.NewMirror(coordinator, keys.Nodes(), slog.New(slog.DiscardHandler))
	changed := nodes.Changed()
	go func() { _ = nodes.Run(t.Context()) }()
	<-changed

	for self, want := range map[string][]string{"n4": {"n5", "n0", "n2"}, "n1": {"n2", "n3", "n4"}, "unregistered": nil} {
		var got []string
		for _, other := range (Watcher{Node: self, Keys: keys}).choose(nodes.Snapshot()) {
			got = append(got, other.name)
		}

		if !slices.Equal(got, want) {
			t.Errorf("%s watches %v, want %v", self, got, want)
		}
	}
}
