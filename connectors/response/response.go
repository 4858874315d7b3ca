// Package response is the "response" endpoint: an output that sends each message back to
// the caller of the route.
package response

import (
	"context"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Config is empty, since the endpoint has no settings.
type Config struct{}

// Summary implements route.Summarizer.
func (*Config) Summary() string {
	return "Answers the caller with the message, for example the client of an `http` input. An input without callers discards it."
}

// TakesLetters says that this output keeps no dead letters.
func (*Config) TakesLetters(any) *route.ConfigError {
	return &route.ConfigError{Msg: "response keeps nothing, so dead letters would be lost", Hint: "use a file or a topic"}
}

// Type is the endpoint type.
func Type() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "response",
			NewConfig: func() any { return new(Config) },
			Outputs:   []route.Example{{YAML: `response: {}`, OtherSide: `http: {url: "0.0.0.0:8080"}`}},
			Sink: func(any) route.SinkCapabilities {
				return route.SinkCapabilities{Answers: true, Replies: true, Durable: true, Locality: route.Shared, Why: "a caller that tries again gets another answer"}
			},
		},
		Manual: connectors.Manual{Guide: "http.md"},
		NewSink: func(any, connectors.Site) (connectors.Sink, error) {
			return connectors.OpenFunc(func(context.Context, connectors.Claim) (connectors.Writer, error) { return writer{}, nil }), nil
		},
	}
}

// writer is a connectors.ReplyWriter and a connectors.ConcurrentWriter.
type writer struct{}

func (writer) Write(context.Context, *message.Batch, int, int) error { return nil }

func (writer) WriteReply(_ context.Context, batch *message.Batch, i, j int, replies *message.Batch) error {
	for ; i < j; i++ {
		replies.AppendFrom(batch, i)

		// The reason of a refusal may name internal systems.
		replies.RemoveMeta(replies.Len()-1, func(name []byte) bool { return string(name) == fault.RequestErrorKey })
	}

	return nil
}

func (writer) WritesConcurrently() {}
func (writer) Close() error        { return nil }
