package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
)

func nodePath(node, rest string) string { return "/v1/nodes/" + url.PathEscape(node) + rest }

// Drain moves all partitions off a node and keeps it empty.
func (c *Client) Drain(ctx context.Context, node string) error {
	return c.call(ctx, http.MethodPost, nodePath(node, "/drain"), nil, nil)
}

// Undrain lets a drained node take partitions again.
func (c *Client) Undrain(ctx context.Context, node string) error {
	return c.call(ctx, http.MethodPost, nodePath(node, "/undrain"), nil, nil)
}

// Exclude assigns no more partitions of a route to a node; "" is all routes. The node keeps the
// partitions that it has.
func (c *Client) Exclude(ctx context.Context, node, route string) error {
	return c.call(ctx, http.MethodPost, nodePath(node, "/exclude"), api.ExcludeRequest{Route: route}, nil)
}

// Include undoes Exclude.
func (c *Client) Include(ctx context.Context, node, route string) error {
	return c.call(ctx, http.MethodPost, nodePath(node, "/include"), api.ExcludeRequest{Route: route}, nil)
}

// Move moves a partition to a node and keeps it there.
func (c *Client) Move(ctx context.Context, route, partition, node string) error {
	return c.call(ctx, http.MethodPost, routePath(route, "/move"), api.MoveRequest{Partition: partition, To: node}, nil)
}

// Release undoes Move. The partition stays on its node until the scheduler moves it.
func (c *Client) Release(ctx context.Context, route, partition string) error {
	return c.call(ctx, http.MethodPost, routePath(route, "/release"), api.MoveRequest{Partition: partition}, nil)
}

// RemoveNode removes a node that is lost for good.
func (c *Client) RemoveNode(ctx context.Context, node string) (v api.RemovedNode, err error) {
	return v, c.call(ctx, http.MethodDelete, nodePath(node, ""), nil, &v)
}

// Pause stops a route.
func (c *Client) Pause(ctx context.Context, name string) error {
	return c.call(ctx, http.MethodPost, routePath(name, "/pause"), nil, nil)
}

// Trigger asks for a run of a scheduled route.
func (c *Client) Trigger(ctx context.Context, name string, opts catalog.TriggerOptions) (v api.Triggered, err error) {
	path := routePath(name, "/trigger")
	if opts.SetsBack {
		path += "?set_back=true"
	}

	err = c.call(ctx, http.MethodPost, path, nil, &v)
	return v, err
}

// Resume undoes Pause.
func (c *Client) Resume(ctx context.Context, name string) error {
	return c.call(ctx, http.MethodPost, routePath(name, "/resume"), nil, nil)
}
