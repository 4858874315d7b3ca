package mqb

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"

	"github.com/mqbridge/mqb/connectors"
)

// pluginSite is one use of a plugin in a route. The runs of the route on a node share it.
type pluginSite struct {
	name string // for errors
	site connectors.Site

	mu      sync.Mutex
	clients map[TLS]*http.Client
}

func newPluginSite(name string, site connectors.Site) *pluginSite {
	return &pluginSite{name: name, site: site, clients: map[TLS]*http.Client{}}
}

func (p *pluginSite) httpClient(block TLS, log *slog.Logger) (*http.Client, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if client, ok := p.clients[block]; ok {
		return client, nil
	}

	client, err := p.site.HTTPClient(block)
	if err == nil {
		block.WarnInsecure(log, p.name)
		p.clients[block] = client
	}

	return client, err
}

// describe returns the error of a plugin for the engine: with the plugin's name, and without secrets.
func (p *pluginSite) describe(ctx context.Context, err error) error {
	if ctx.Err() == nil && errors.Is(err, context.Canceled) && !isMarked(err) {
		// The engine would take it for its own request to stop.
		err = connectors.Connection(err)
	}

	return fmt.Errorf("%s: %w", p.name, p.site.MaskError(err))
}

// Check does nothing, since opening a plugin may have effects.
func (p *pluginSite) Check(context.Context) error { return nil }

func (p *pluginSite) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, client := range p.clients {
		client.CloseIdleConnections()
	}

	return nil
}

// pluginScope is what the context of a plugin carries.
type pluginScope struct {
	*pluginSite
	log *slog.Logger
}

type scopeKey struct{}

// enter returns the context for a call of the plugin.
func (p *pluginSite) enter(ctx context.Context, claim *connectors.Claim) context.Context {
	return context.WithValue(ctx, scopeKey{}, &pluginScope{p, claim.Log})
}
