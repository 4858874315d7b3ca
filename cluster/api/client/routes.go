package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/mqbridge/mqb/cluster/api"
)

// ApplyWith is Apply with the options of the request.
func (c *Client) ApplyWith(ctx context.Context, req api.ApplyRequest, position string, dryRun bool) (v api.ApplyResult, err error) {
	query := url.Values{}
	if position != "" {
		query.Set("position", position)
	}

	if dryRun {
		query.Set("dry_run", "true")
	}

	path := "/v1/apply"
	if len(query) > 0 {
		path += "?" + query.Encode()
	}

	return v, c.call(ctx, http.MethodPost, path, req, &v)
}

// Versions lists the last versions of a route.
func (c *Client) Versions(ctx context.Context, route string) (v api.RouteVersions, err error) {
	return v, c.call(ctx, http.MethodGet, routePath(route, "/versions"), nil, &v)
}

// Rollback applies an earlier version of a route.
func (c *Client) Rollback(ctx context.Context, route string, req api.RollbackRequest) (v api.ApplyResult, err error) {
	return v, c.call(ctx, http.MethodPost, routePath(route, "/rollback"), req, &v)
}

// Leftovers lists what would stay if a route were deleted.
func (c *Client) Leftovers(ctx context.Context, route string) (v api.Leftovers, err error) {
	return v, c.call(ctx, http.MethodGet, routePath(route, "/leftovers"), nil, &v)
}

// PruneCheckpoints removes what the coordinator keeps for deleted routes.
func (c *Client) PruneCheckpoints(ctx context.Context) (v api.Pruned, err error) {
	return v, c.call(ctx, http.MethodPost, "/v1/checkpoints/prune", nil, &v)
}

// DeleteAndReport is Delete or DeleteDiscardingOutbox, and returns what stays.
func (c *Client) DeleteAndReport(ctx context.Context, route string, discardsOutbox bool) (v api.Leftovers, err error) {
	query := ""
	if discardsOutbox {
		query = "?discard_outbox=true"
	}

	return v, c.call(ctx, http.MethodDelete, routePath(route, query), nil, &v)
}

// Purge deletes a route, and removes what mqb has created for it in other systems.
func (c *Client) Purge(ctx context.Context, route string, req api.PurgeRequest) (v api.Leftovers, err error) {
	return v, c.call(ctx, http.MethodPost, routePath(route, "/purge"), req, &v)
}
