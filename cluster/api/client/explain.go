package client

import (
	"context"
	"net/http"

	"github.com/mqbridge/mqb/cluster/api"
)

// Explain checks a file with the types of the node, and returns the guarantees of its routes.
func (c *Client) Explain(ctx context.Context, f api.File) (v api.Explanations, err error) {
	return v, c.call(ctx, http.MethodPost, "/v1/explain", f, &v)
}
