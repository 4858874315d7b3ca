// Package seekfrom tells a connectors.Seeker where the partitions of its route are, and a reader where it starts.
//
// A source needs that if its record numbers depend on what it has read, as they do across the files of a log.
package seekfrom

import (
	"context"

	"github.com/mqbridge/mqb/checkpoint"
)

type recordsKey struct{}

// With returns a context that has the stored records, by the id of their partition.
func With(ctx context.Context, records map[string]checkpoint.Record) context.Context {
	return context.WithValue(ctx, recordsKey{}, records)
}

// Record returns the stored record of a partition. It is zero if the context has none.
func Record(ctx context.Context, partition string) checkpoint.Record {
	records, _ := ctx.Value(recordsKey{}).(map[string]checkpoint.Record)
	return records[partition]
}
