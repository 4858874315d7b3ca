// Package client calls the API of a node.
package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/internal/slowcall"
	"github.com/mqbridge/mqb/internal/lib/limit"
	"github.com/mqbridge/mqb/internal/security/auth"
)

// DefaultServer is the default address of a node.
const DefaultServer = "http://127.0.0.1:7070"

// maxAnswerBytes limits an answer. It is enough for 100,000 partitions.
const maxAnswerBytes = 64 << 20

// Client calls one node. Safe for concurrent use. Every error is an *api.Error.
type Client struct {
	base string
	http *http.Client
}

// New returns a client for a server, given as "host:port" or a URL; "" is DefaultServer.
// Without a scheme, it uses https if access has a CA or a certificate. It reads the files of
// access but does not connect.
func New(server string, access Access) (*Client, error) {
	server = cmp.Or(server, strings.TrimPrefix(DefaultServer, "http://"))
	if !strings.Contains(server, "://") {
		server = access.defaultScheme() + server
	}

	u, err := url.Parse(server)
	switch {
	case err != nil:
		return nil, &api.Error{Message: "the server address is not a valid URL", Code: api.CodeUsage}
	case u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || strings.Trim(u.Path, "/") != "":
		return nil, &api.Error{Message: "the server address must be host:port, https://host:port or http://host:port", Code: api.CodeUsage}
	}

	c, err := access.newHTTPClient()
	if err != nil {
		return nil, &api.Error{Message: err.Error(), Code: api.CodeUsage}
	}

	return &Client{base: u.Scheme + "://" + u.Host, http: c}, nil
}

// Close closes idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Version returns the name and version of the node.
func (c *Client) Version(ctx context.Context) (v api.Version, err error) {
	return v, c.call(ctx, http.MethodGet, "/v1/version", nil, &v)
}

// Ready returns nil if the node is ready.
func (c *Client) Ready(ctx context.Context) error {
	return c.call(ctx, http.MethodGet, "/readyz", nil, nil)
}

// Leases lists the partitions of a route; "" is all routes.
func (c *Client) Leases(ctx context.Context, route string) (v api.Leases, err error) {
	path := "/v1/leases"
	if route != "" {
		path += "?route=" + url.QueryEscape(route)
	}

	return v, c.call(ctx, http.MethodGet, path, nil, &v)
}

// Nodes lists the nodes.
func (c *Client) Nodes(ctx context.Context) (v api.Nodes, err error) {
	return v, c.call(ctx, http.MethodGet, "/v1/nodes", nil, &v)
}

// Routes lists the routes.
func (c *Client) Routes(ctx context.Context) (v api.Routes, err error) {
	return v, c.call(ctx, http.MethodGet, "/v1/routes", nil, &v)
}

// Route returns one route with its spec. Secrets are masked.
func (c *Client) Route(ctx context.Context, name string) (v api.Route, err error) {
	return v, c.call(ctx, http.MethodGet, routePath(name, ""), nil, &v)
}

// Delete deletes a route.
func (c *Client) Delete(ctx context.Context, name string) error {
	return c.call(ctx, http.MethodDelete, routePath(name, ""), nil, nil)
}

// DeleteDiscardingOutbox deletes a route, even if messages wait in its outbox.
func (c *Client) DeleteDiscardingOutbox(ctx context.Context, name string) error {
	return c.call(ctx, http.MethodDelete, routePath(name, "?discard_outbox=true"), nil, nil)
}

// Checkpoints lists the checkpoint records of a route.
func (c *Client) Checkpoints(ctx context.Context, route string) (v api.Checkpoints, err error) {
	return v, c.call(ctx, http.MethodGet, routePath(route, "/checkpoints"), nil, &v)
}

// ResetCheckpoints moves a route, or one of its partitions, back to the start of its input. It
// returns the earlier records.
func (c *Client) ResetCheckpoints(ctx context.Context, route, partition string) (v api.Checkpoints, err error) {
	return v, c.call(ctx, http.MethodPost, routePath(route, "/checkpoints/reset"), api.ResetRequest{Partition: partition}, &v)
}

// MoveCost says what a reset or another move would cost. It changes nothing.
func (c *Client) MoveCost(ctx context.Context, route string, req api.CostRequest) (v api.CostResult, err error) {
	return v, c.call(ctx, http.MethodPost, routePath(route, "/checkpoints/cost"), req, &v)
}

// Apply applies the routes of a file. position is "", "keep", "earliest", "after-copies" or a time.
func (c *Client) Apply(ctx context.Context, f api.File, position string, dryRun bool) (v api.ApplyResult, err error) {
	return c.ApplyWith(ctx, api.ApplyRequest{File: f}, position, dryRun)
}

func routePath(name, rest string) string { return "/v1/routes/" + url.PathEscape(name) + rest }

func (c *Client) call(ctx context.Context, method, path string, in, out any) error {
	var body io.Reader
	if in != nil {
		b, err := json.Marshal(in)
		if err != nil {
			return &api.Error{Message: err.Error(), Code: api.CodeFailed}
		}

		body = bytes.NewReader(b)
	}

	req, err := http.NewRequestWithContext(ctx, method, c.base+path, body)
	if err != nil {
		return &api.Error{Message: err.Error(), Code: api.CodeUsage}
	}

	if in != nil {
		req.Header.Set("Content-Type", "application/json")
	}

	connection := *c.http
	if slowcall.Is(req) && connection.Timeout > 0 {
		connection.Timeout += slowcall.Timeout // the node gives up first
	}

	resp, err := connection.Do(req)
	if err != nil {
		return c.connectionError(err)
	}
	defer resp.Body.Close()
	data, err := limit.ReadAll(resp.Body, maxAnswerBytes)
	if errors.As(err, new(*limit.Error)) {
		return &api.Error{Message: fmt.Sprintf("the answer of %s is %v", c.base, err), Code: api.CodeFailed, Hint: "ask for less, for example for one route"}
	}

	if err != nil {
		return c.connectionError(err)
	}

	if resp.StatusCode != http.StatusOK {
		var e api.Error
		if json.Unmarshal(data, &e) != nil || e.Message == "" {
			return &api.Error{
				Message: fmt.Sprintf("unexpected answer from %s: %s", c.base, resp.Status), Code: api.CodeUnreachable,
				Hint: "check that --server (MQBCTL_SERVER) is the address of an mqbd node",
			}
		}

		return &e
	}

	if out == nil {
		return nil
	}

	if err := json.Unmarshal(data, out); err != nil {
		return &api.Error{
			Message: fmt.Sprintf("unexpected answer from %s: %v", c.base, err), Code: api.CodeUnreachable,
			Hint: "check that --server (MQBCTL_SERVER) is the address of an mqbd node",
		}
	}

	return nil
}

func (c *Client) connectionError(err error) error {
	if errors.Is(err, context.Canceled) {
		return &api.Error{Message: "interrupted", Code: api.CodeFailed}
	}

	if own, ok := errors.AsType[*api.Error](err); ok {
		return own
	}

	if u, ok := errors.AsType[*url.Error](err); ok {
		err = u.Err
	}

	hint := "start mqbd, or choose another node with --server or MQBCTL_SERVER"
	var cert *tls.CertificateVerificationError
	var alert *net.OpError
	switch {
	case errors.Is(err, auth.ErrUnproven):
		return &api.Error{
			Message: fmt.Sprintf("unauthorized at %s: %v", c.base, err), Code: api.CodeUnknownClient,
			Hint: "use a token of the node (--token-file or MQBCTL_TOKEN_FILE); if the node has a certificate, use https://",
		}
	case errors.As(err, &cert):
		hint = "set --ca (MQBCTL_CA) to the CA of the nodes' certificates"
	case errors.Is(err, io.EOF) && strings.HasPrefix(c.base, "http://"):
		hint = "the node may be stopping; if it has a certificate, use https://"
	case errors.As(err, &alert) && alert.Op == "remote error":
		hint = "if the node has no certificate, use http://"
	}

	return &api.Error{Message: fmt.Sprintf("no answer from %s: %v", c.base, err), Code: api.CodeUnreachable, Hint: hint}
}
