package datadir

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/host"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/security/access"
)

// socketPath is in a folder of its own, whose mode keeps other users out from the first moment.
func socketPath(dir string) string { return filepath.Join(dir, ".mqb-api", "socket") }

// ServeGroups answers the API's calls for consumer groups at a socket in dir. The caller must have opened the state in
// dir, whose lock proves that a socket there is left over.
func ServeGroups(dir string, routes *catalog.Catalog) (stop func(), err error) {
	path := socketPath(dir)
	_ = os.Remove(path)               // Listen reports one that stays
	_ = os.Remove(filepath.Dir(path)) // only if it is empty, since dir may have the user's files
	if err := os.Mkdir(filepath.Dir(path), 0o700); err != nil {
		return nil, err
	}

	listener, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("%w (name --data-dir by a shorter path, on a file system that allows sockets)", err)
	}

	server := api.New(api.Config{Catalog: routes, Node: host.Local, Log: slog.New(slog.DiscardHandler)}).HTTP()
	calls := http.NewServeMux()
	calls.Handle("/v1/routes/{route}/groups", server.Handler)
	calls.Handle("/v1/routes/{route}/groups/hand-over", server.Handler)
	calls.Handle("/v1/routes/{route}/verify", server.Handler) // a hand-over runs the quick check
	server.Handler = calls
	go func() { _ = server.Serve(listener) }() // it ends with stop

	return func() { _ = server.Close(); _ = listener.Close() }, nil
}

// ServesGroups reports whether a process answers at the socket of dir.
func ServesGroups(dir string) bool {
	conn, err := net.Dial("unix", socketPath(dir))
	return err == nil && conn.Close() == nil
}

// WithGroups calls use with a client for the consumer groups of the routes in dir, whether their run has ended or not.
func WithGroups(dir string, use func(*client.Client) error) error {
	if err := CheckState(dir); err != nil {
		return err
	}

	if !ServesGroups(dir) {
		routes, closeState, err := Open(dir)
		if err != nil {
			return err
		}
		defer closeState()

		stop, err := ServeGroups(dir, routes)
		if err != nil {
			return err
		}
		defer stop()
	}

	transport := httpclient.NewTransport(httpclient.Node, access.Dialer{})
	transport.Proxy = nil
	transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socketPath(dir))
	}
	defer transport.CloseIdleConnections()

	return use(client.NewWithTransport(transport))
}
