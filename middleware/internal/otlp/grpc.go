package otlp

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"time"

	collectorpb "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/internal/tracing"
)

type grpcTransport struct {
	conn    *grpc.ClientConn
	headers metadata.MD
}

const connectTimeout = 10 * time.Second

func openGRPC(settings *Settings, site connectors.Site) (transport, error) {
	security, port := insecure.NewCredentials(), "80"
	if settings.endpoint.Scheme == "https" {
		config, err := site.ClientTLS(settings.tls)
		if err != nil {
			return nil, err
		}

		security, port = credentials.NewTLS(config), "443"
	}

	dialer := access.Dialer{Dialer: net.Dialer{Timeout: connectTimeout}}
	if site.Spec != nil {
		dialer.Rules = site.Spec.Access
	}

	dial := func(ctx context.Context, address string) (net.Conn, error) {
		return httpclient.Dial(ctx, dialer, settings.endpoint.Scheme, address)
	}
	options := []grpc.DialOption{grpc.WithTransportCredentials(security), grpc.WithContextDialer(dial), grpc.WithNoProxy()}
	if settings.compresses {
		// A collector compresses its answer if the request was compressed.
		//nolint:staticcheck // their successor changes all gRPC servers of the process
		options = append(options, grpc.WithCompressor(grpc.NewGZIPCompressor()), grpc.WithDecompressor(grpc.NewGZIPDecompressor()))
	}

	// With passthrough, the access rules see the name of the host.
	conn, err := grpc.NewClient("passthrough:///"+net.JoinHostPort(settings.endpoint.Hostname(), cmp.Or(settings.endpoint.Port(), port)), options...)

	return grpcTransport{conn, metadata.New(settings.headers)}, err
}

func (t grpcTransport) Close() { _ = t.conn.Close() }

func (t grpcTransport) send(ctx context.Context, request *exportRequest) (*exportResponse, error) {
	response, err := collectorpb.NewTraceServiceClient(t.conn).Export(metadata.NewOutgoingContext(ctx, t.headers), request)
	switch code := status.Code(err); code {
	case codes.OK:
		return response, nil
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.Aborted, codes.OutOfRange, codes.DataLoss:
		if t.conn.GetState() != connectivity.Ready {
			return nil, err // it says why there is no connection
		}

		return nil, fmt.Errorf("gRPC status %s", code)
	default:
		return nil, fmt.Errorf("%w: gRPC status %s", tracing.ErrRejected, code)
	}
}
