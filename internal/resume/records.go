package resume

import (
	"context"

	"github.com/mqbridge/mqb/checkpoint"
)

type recordsKey struct{}

// WithRecords returns a context that has the stored records, by the id of their partition. A connectors.Seeker
// needs them if its record numbers depend on what it has read, as they do across the files of a log.
func WithRecords(ctx context.Context, records map[string]checkpoint.Record) context.Context {
	return context.WithValue(ctx, recordsKey{}, records)
}

// StoredRecord returns the stored record of a partition. It is zero if the context has none.
func StoredRecord(ctx context.Context, partition string) checkpoint.Record {
	records, _ := ctx.Value(recordsKey{}).(map[string]checkpoint.Record)
	return records[partition]
}
