package client

import (
	"context"
	"net/http"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/dlq"
)

// DLQ calls the methods of dlq.Queue on a node.
type DLQ struct {
	client *Client
	path   string
}

// DLQ returns the dead letters of a route.
func (c *Client) DLQ(route string) DLQ {
	patient, connection := *c, *c.http
	patient.http, connection.Timeout = &connection, api.DLQTimeout+c.http.Timeout // the node gives up first

	return DLQ{&patient, routePath(route, "/dlq/")}
}

// List groups letters by their reason.
func (d DLQ) List(ctx context.Context, req dlq.ListRequest) (v dlq.Listing, err error) {
	return v, d.client.call(ctx, http.MethodPost, d.path+"list", req, &v)
}

// Show returns the first letters of a selection.
func (d DLQ) Show(ctx context.Context, req dlq.ShowRequest) (v dlq.Shown, err error) {
	return v, d.client.call(ctx, http.MethodPost, d.path+"show", req, &v)
}

// Replay sends letters through the rest of the route.
func (d DLQ) Replay(ctx context.Context, req dlq.ReplayRequest) (v actors.ReplayResult, err error) {
	return v, d.client.call(ctx, http.MethodPost, d.path+"replay", req, &v)
}

// Edit replaces the payloads of letters.
func (d DLQ) Edit(ctx context.Context, req dlq.EditRequest) (v dlq.Changed, err error) {
	return v, d.client.call(ctx, http.MethodPost, d.path+"edit", req, &v)
}

// Purge removes letters.
func (d DLQ) Purge(ctx context.Context, req dlq.PurgeRequest) (v dlq.Changed, err error) {
	return v, d.client.call(ctx, http.MethodPost, d.path+"purge", req, &v)
}

// Blocking returns the record that blocks the route.
func (d DLQ) Blocking(ctx context.Context, req dlq.BlockingRequest) (v dlq.Blocking, err error) {
	return v, d.client.call(ctx, http.MethodPost, d.path+"blocking", req, &v)
}

// SetAside makes a dead letter of a record that Blocking has returned.
func (d DLQ) SetAside(ctx context.Context, req dlq.SetAsideRequest) (v dlq.SetAside, err error) {
	return v, d.client.call(ctx, http.MethodPost, d.path+"set-aside", req, &v)
}
