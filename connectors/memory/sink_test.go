package memory

import (
	"context"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func TestSink(t *testing.T) {
	sinktest.Run(t, sinktest.Harness{New: func(t *testing.T) *sinktest.Subject {
		config := &Config{Topic: t.Name(), Capacity: 1000, Partitions: 1}
		tp := mustOpen(t, config.Topic, config.Capacity)
		return &sinktest.Subject{
			Open: func(t *testing.T) connectors.Sink {
				sinktest.Declare(t, Type().DeclaredOutput(config, connectors.LegOut))
				s, err := Type().NewSink(config, connectors.Site{Spec: &route.Spec{}})
				if err != nil {
					t.Fatal(err)
				}

				return s
			},
			Rows: func(*testing.T) (rows [][]byte) {
				tp.logs[0].mu.Lock()
				defer tp.logs[0].mu.Unlock()
				for _, chunk := range tp.logs[0].chunks {
					for i := range chunk.batch.Len() {
						rows = append(rows, chunk.batch.Payload(i))
					}
				}

				return rows
			},
			Block: func(t *testing.T) func() {
				// A full topic is what blocks.
				batch := message.NewBatch()
				rows := make([]int, config.Capacity)
				for i := range rows {
					batch.Append(nil, 0, 0)
					rows[i] = i
				}

				if _, err := tp.logs[0].append(context.Background(), batch, rows, nil, func() error { return nil }); err != nil {
					t.Fatal(err)
				}

				return func() { tp.logs[0].settle(int64(config.Capacity)) }
			},
		}
	}})
}
