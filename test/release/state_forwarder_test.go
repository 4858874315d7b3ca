//go:build servers

package release

import (
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
)

// forwarder gives servers the same loopback addresses in every run, because stored routes and
// the identities of stores contain them.
type forwarder struct {
	mu      sync.Mutex
	targets map[string]string
	parent  *testing.T // ends the listeners
}

func newForwarder(t *testing.T) *forwarder {
	return &forwarder{targets: map[string]string{}, parent: t}
}

// forward returns the fixed address with this port, which leads to target from now on.
func (f *forwarder) forward(t *testing.T, port int, target string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	address := fmt.Sprintf("127.0.77.1:%d", port)
	if f.targets[address] == "" {
		listener, err := net.Listen("tcp", address)
		must(t, err)
		f.parent.Cleanup(func() { _ = listener.Close() })
		go f.accept(listener, address)
	}

	f.targets[address] = target
	return address
}

func (f *forwarder) accept(listener net.Listener, address string) {
	for {
		client, err := listener.Accept()
		if err != nil {
			return
		}

		f.mu.Lock()
		target := f.targets[address]
		f.mu.Unlock()
		go connect(client, target)
	}
}

func connect(client net.Conn, target string) {
	defer client.Close()
	server, err := net.Dial("tcp", target)
	if err != nil {
		return
	}

	go func() {
		defer server.Close()
		_, _ = io.Copy(server, client)
	}()
	_, _ = io.Copy(client, server)
}
