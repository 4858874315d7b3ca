package grpc

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/route"
)

// client is a connection to a server. All runs of the route share it.
type client struct {
	config *Config
	spec   *route.Spec
	target *url.URL
	dialer access.Dialer
	tls    *tls.Config // nil without TLS
	conn   *grpc.ClientConn
	header metadata.MD // of each call
}

func newClient(c *Config, spec *route.Spec) (*client, error) {
	target, err := c.target()
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: grpc: url is not a server", spec.Name), "")
	}

	out := &client{
		config: c, spec: spec, target: target, header: c.header(),
		dialer: access.Dialer{Dialer: net.Dialer{Timeout: c.connectTimeout()}, Rules: spec.Access},
	}
	security := insecure.NewCredentials()
	if target.Scheme == "https" {
		if out.tls, err = c.TLS.Client(spec.Access); err != nil {
			return nil, connectors.Permanent(fmt.Errorf("route %s: grpc: %w", spec.Name, err), "")
		}

		out.tls.ServerName = target.Hostname()
		security = credentials.NewTLS(out.tls)
	}

	options := []grpc.DialOption{
		grpc.WithTransportCredentials(security),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			return httpclient.Dial(ctx, out.dialer, target.Scheme, address)
		}),
		grpc.WithNoProxy(),
		grpc.WithUserAgent("mqb"),
		grpc.WithIdleTimeout(0),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 5 * time.Second},
			MinConnectTimeout: c.connectTimeout(),
		}),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(rawCodec{}), grpc.MaxCallRecvMsgSize(int(c.MaxDecoding))),
	}
	if c.KeepaliveInterval > 0 {
		options = append(options, grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: c.KeepaliveInterval, Timeout: c.KeepaliveTimeout}))
	}

	if out.conn, err = grpc.NewClient("passthrough:///"+target.Host, options...); err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: grpc: %w", spec.Name, err), "")
	}

	return out, nil
}

// header returns the metadata of each call.
func (c *Config) header() metadata.MD {
	header := metadata.MD{}
	for name, value := range c.Metadata {
		header.Set(name, value)
	}

	for name, value := range c.BinaryMetadata {
		header.Set(name, string(bytesOf(value)))
	}

	if c.BearerToken != "" {
		header.Set("authorization", "Bearer "+c.BearerToken)
	}

	if c.APIKey != "" {
		header.Set(c.APIKeyName, c.APIKey)
	}

	return header
}

func bytesOf(numbers []int) []byte {
	return lists.Map(numbers, func(n int) byte { return byte(n) })
}

// withHeader adds the metadata of the configuration to the calls of a context.
func (c *client) withHeader(ctx context.Context) context.Context {
	return metadata.NewOutgoingContext(ctx, c.header)
}

var (
	errNoAnswer  = &connectors.Error{Class: connectors.ClassConnection, Err: errors.New("no answer within request_timeout_ms")}
	errIdle      = &connectors.Error{Class: connectors.ClassConnection, Err: errors.New("the stream sent nothing within idle_stream_timeout_ms")}
	errSlowBatch = &connectors.Error{Class: connectors.ClassRetryable, Err: errors.New("the batch took longer than overall_timeout_ms")}
	errOverall   = &connectors.Error{Class: connectors.ClassPermanent, Err: errors.New("the call took longer than overall_timeout_ms")}
)

// limited returns a context for one call. timeout may be 0.
func limited(ctx context.Context, timeout time.Duration, cause error) (context.Context, context.CancelFunc) {
	if timeout == 0 {
		return context.WithCancel(ctx)
	}

	return context.WithTimeoutCause(ctx, timeout, cause)
}

// connect checks that the server can be reached. It makes a connection of its own, whose errors
// say more than those of a call.
func (c *client) connect(ctx context.Context) error {
	ctx, cancel := limited(ctx, c.config.connectTimeout(), nil)
	defer cancel()
	conn, err := httpclient.Dial(ctx, c.dialer, c.target.Scheme, c.target.Host)
	if err != nil {
		return c.connectError(err)
	}
	defer conn.Close()

	if c.tls != nil {
		config := c.tls.Clone()
		config.NextProtos = []string{"h2"}
		if err := tls.Client(conn, config).HandshakeContext(ctx); err != nil {
			return c.connectError(err)
		}
	}

	return nil
}

func (c *client) connectError(err error) error {
	if errors.Is(err, context.Canceled) {
		return err
	}

	wrapped := fmt.Errorf("route %s: grpc: connect to %s: %w", c.spec.Name, c.target.Host, err)
	var unverified *tls.CertificateVerificationError
	switch {
	case access.IsDenied(err):
		return connectors.Permanent(wrapped, "")
	case errors.As(err, &unverified):
		return &connectors.Error{Class: connectors.ClassConnection, Err: wrapped, Hint: "set tls.ca_file to the authority of the server"}
	}

	return connectors.Connection(wrapped)
}

// callError says what a failed call means. ctx is that of the call.
func (c *client) callError(ctx context.Context, path string, err error) error {
	// The server knows the deadline of the call, and may notice it first.
	if deadline, ok := ctx.Deadline(); ok && status.Code(err) == codes.DeadlineExceeded && time.Until(deadline) < time.Second {
		<-ctx.Done()
	}

	if cause := context.Cause(ctx); cause != nil {
		err = cause // the status only says that the call was canceled
	}

	if errors.Is(err, context.Canceled) {
		return err
	}

	wrapped := fmt.Errorf("route %s: grpc: call %s%s: %w", c.spec.Name, c.target.Host, path, err)
	if own, ok := errors.AsType[*connectors.Error](err); ok {
		return &connectors.Error{Class: own.Class, Err: wrapped}
	}

	class, hint := classify(status.Code(err))
	return &connectors.Error{Class: class, Err: cause.Mark(wrapped, causes[status.Code(err)]), Hint: hint}
}

var causes = map[codes.Code]cause.Cause{
	codes.Unauthenticated:  {Kind: cause.Login},
	codes.PermissionDenied: {Kind: cause.Permission},
	codes.Unimplemented:    {Kind: cause.Missing, Object: "method"},
	codes.Unavailable:      {Kind: cause.Unreachable},
}

// classify returns what a status means for the message that was sent.
func classify(code codes.Code) (class connectors.Class, hint string) {
	switch code {
	case codes.InvalidArgument, codes.NotFound, codes.AlreadyExists, codes.FailedPrecondition, codes.OutOfRange:
		return connectors.ClassData, ""
	case codes.Unavailable:
		return connectors.ClassConnection, ""
	case codes.Unauthenticated, codes.PermissionDenied:
		// Messages must not be lost because a token has expired.
		return connectors.ClassRetryable, "check bearer_token, api_key, metadata and the client certificate"
	case codes.Unimplemented:
		return connectors.ClassRetryable, "the server doesn't have this method: check url, service_name and method_name"
	}

	return connectors.ClassRetryable, ""
}
