package actors

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// countingWriter is a PlainWriter and nothing more.
type countingWriter struct{ writes atomic.Int64 }

func (w *countingWriter) Write(context.Context, *message.Batch, int, int) error {
	w.writes.Add(1)
	return nil
}

func (*countingWriter) Close() error { return nil }

func TestARouteStopsBeforeItWritesIfATypeDeclaresMoreThanItOpens(t *testing.T) {
	for want, declared := range map[string]connectors.Declared{
		"own_output declares RepeatByTransaction": {Sink: route.SinkCapabilities{Repeat: route.RepeatByTransaction}},
		"own_output declares RepeatByTruncation":  {Sink: route.SinkCapabilities{Repeat: route.RepeatByTruncation}},
		"own_input declares Callers":              {Source: route.SourceCapabilities{Callers: true}},
	} {
		t.Run(want, func(t *testing.T) {
			input := file.Type()
			input.Name, input.Source = "own_input", func(any) route.SourceCapabilities { return declared.Source }
			writer := &countingWriter{}
			output := connectors.Type{
				EndpointType: route.EndpointType{
					Name: "own_output", NewConfig: func() any { return new(struct{}) },
					Sink: func(any) route.SinkCapabilities { return declared.Sink },
				},
				NewSink: func(any, connectors.Site) (connectors.Sink, error) {
					return connectors.OpenFunc(func(context.Context, connectors.Claim) (connectors.Writer, error) { return writer, nil }), nil
				},
			}

			b := setup(t, Timing{}, func(types []connectors.Type) []connectors.Type { return append(types, input, output) })
			spec := fmt.Sprintf("input: {own_input: {path: %q, format: raw}}\noutput: own_output\nexit_on_empty: true", "declared_test.go")
			b.put("r", lease.Route{UID: "uid-r", Series: "s1", Generation: 1, Spec: spec})

			status := b.await("r", "ended", func(status lease.PartitionStatus) bool {
				return status.State == lease.StateQuarantined || status.State == lease.StateDone
			})
			if !strings.Contains(status.Error, want) || writer.writes.Load() != 0 {
				t.Errorf("%s after %d writes: %q", status.State, writer.writes.Load(), status.Error)
			}
		})
	}
}
