package client

import (
	"context"
	"net/http"

	"github.com/mqbridge/mqb/cluster/api"
)

// Doubts lists the effects of a route's handler that may or may not have happened.
func (c *Client) Doubts(ctx context.Context, route string) (v api.Doubts, err error) {
	return v, c.call(ctx, http.MethodGet, routePath(route, "/once"), nil, &v)
}

// ResolveDoubt stores what became of an effect in doubt.
func (c *Client) ResolveDoubt(ctx context.Context, route string, req api.ResolveRequest) error {
	return c.call(ctx, http.MethodPost, routePath(route, "/once/resolve"), req, nil)
}

// ForgetEffects removes the keys that a deleted route has left.
func (c *Client) ForgetEffects(ctx context.Context, route string) error {
	return c.call(ctx, http.MethodDelete, routePath(route, "/once"), nil, nil)
}
