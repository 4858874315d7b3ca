package fleet

import (
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"syscall"
	"time"

	"github.com/mqbridge/mqb/internal/security/auth"
)

// apiClient keeps no connection, since nodes are killed between two requests.
var apiClient = &http.Client{Transport: &http.Transport{DialContext: dialAsUser, DisableKeepAlives: true}, Timeout: 5 * time.Second}

// dialAsUser authenticates with the token that the nodes of this user have made.
func dialAsUser(ctx context.Context, _, addr string) (net.Conn, error) {
	path, err := auth.UserFile()
	if err != nil {
		return nil, err
	}

	tokens, err := auth.ReadTokens(path)
	if err != nil {
		return nil, err
	}

	return auth.Dial(ctx, addr, tokens)
}

// list returns the JSON of mqbctl leases or mqbctl nodes. Tests poll those, and a request is much cheaper than a process.
// If the request fails, mqbctl takes over, since it knows TLS and other tokens.
func (f *Fleet) list(ctx context.Context, subject string) ([]byte, error) {
	addr, err := f.runningAddr()
	if err != nil {
		return nil, err
	}

	answer, err := fetch(ctx, "http://"+addr+"/v1/"+subject)
	if err == nil || errors.Is(err, syscall.ECONNREFUSED) {
		return answer, err
	}

	return f.Ctl(ctx, subject, "-o", "json")
}

// Get returns the answer of a running node to a request such as /metrics.
func (f *Fleet) Get(ctx context.Context, path string) ([]byte, error) {
	addr, err := f.runningAddr()
	if err != nil {
		return nil, err
	}

	return fetch(ctx, "http://"+addr+path)
}

// GetFrom is Get for a certain node.
func (f *Fleet) GetFrom(ctx context.Context, node, path string) ([]byte, error) {
	return fetch(ctx, "http://"+f.Addr(node)+path)
}

func fetch(ctx context.Context, url string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}

	response, err := apiClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()

	if response.StatusCode != http.StatusOK {
		return nil, errors.New(response.Status)
	}

	return io.ReadAll(response.Body)
}

// runningAddr returns the address of the first node that is neither dead nor frozen.
func (f *Fleet) runningAddr() (string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	for _, name := range slices.Sorted(maps.Keys(f.nodes)) {
		if node := f.nodes[name]; !node.dead() && !node.frozen {
			return node.addr, nil
		}
	}

	return "", errors.New("no node is running")
}
