package assembly

import (
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"sync"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/logging"
)

// maxRoundedColumns bounds the memory and the series of a metric, since the input may control the names.
const maxRoundedColumns = 200

// RoundedValues counts the values that outputs have rounded without on_inexact, by column. The zero value
// is ready to use, and safe for concurrent use.
type RoundedValues struct {
	mu     sync.Mutex
	counts map[string]int64
}

func (r *RoundedValues) add(column string) (isFirst bool) {
	column = strings.ToValidUTF8(column, "") // it becomes a label

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.counts == nil {
		r.counts = map[string]int64{}
	}

	if len(r.counts) >= maxRoundedColumns && r.counts[column] == 0 {
		column = connectors.OtherFields
	}

	known := len(r.counts)
	r.counts[column]++

	return len(r.counts) > known
}

// Snapshot returns a copy of the counts.
func (r *RoundedValues) Snapshot() map[string]int64 {
	r.mu.Lock()
	defer r.mu.Unlock()

	return maps.Clone(r.counts)
}

// NewRoundingReport returns connectors.Claim.Rounded for a partition. Of all partitions of the route on this
// node, only the first one logs a column.
func (rt *Runtime) NewRoundingReport(partition *RoundedValues, log *slog.Logger) func(column string) {
	return func(column string) {
		if partition.add(column) && rt.loggedRounding.add(column) {
			log.Warn(fmt.Sprintf("values of %q are rounded: they have more digits than the output can store", column), "column", column, logging.Surprise)
		}
	}
}
