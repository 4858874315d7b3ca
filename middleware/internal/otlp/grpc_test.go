package otlp

import (
	"context"
	"net"
	"testing"

	collectorpb "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/grpc"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

type rejectsOneSpan struct {
	collectorpb.UnimplementedTraceServiceServer
}

func (rejectsOneSpan) Export(context.Context, *exportRequest) (*exportResponse, error) {
	return &exportResponse{PartialSuccess: &collectorpb.ExportTracePartialSuccess{RejectedSpans: 1}}, nil
}

// The OpenTelemetry Collector compresses its answer to a compressed request.
func TestACompressedAnswerIsRead(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	//nolint:staticcheck // a registered gzip would also serve the client under test
	server := grpc.NewServer(grpc.RPCCompressor(grpc.NewGZIPCompressor()), grpc.RPCDecompressor(grpc.NewGZIPDecompressor()))
	collectorpb.RegisterTraceServiceServer(server, rejectsOneSpan{})
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)

	settings, _ := Resolve(Keys{Endpoint: "http://" + listener.Addr().String(), Protocol: protocolGRPC}, variables("~COMPRESSION=gzip"))
	client, err := openGRPC(settings, connectors.Site{Spec: &route.Spec{}})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	answer, err := client.send(t.Context(), &exportRequest{})
	if err != nil || answer.GetPartialSuccess().GetRejectedSpans() != 1 {
		t.Errorf("got %v, %v", answer, err)
	}
}
