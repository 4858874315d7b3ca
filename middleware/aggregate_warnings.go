package middleware

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/route"
)

// aggregateWarnings gives each warning of an aggregate once on a node.
type aggregateWarnings struct {
	rounding, floats, point, secondPartition sync.Once
}

func (w *aggregateWarnings) warnOfRounding(log *slog.Logger, entry *AggregateEntry, field string) {
	w.rounding.Do(func() {
		log.Warn(fmt.Sprintf("aggregate: %s.%s is rounded: it keeps %d digits (to choose how, round the values in an earlier step)", entry.Into, field, exactDigits), logging.Surprise)
	})
}

func (w *aggregateWarnings) warnOfFloats(log *slog.Logger, entry *AggregateEntry, field string) {
	w.floats.Do(func() {
		log.Warn(fmt.Sprintf("aggregate: %s.%s is shown as a float, since its values look like floats (for all its digits, set exact_sums: true)", entry.Into, field))
	})
}

// warnOfPoint only warns, since an earlier step may have made that point of a decimal comma.
func (w *aggregateWarnings) warnOfPoint(log *slog.Logger, field string) {
	w.point.Do(func() {
		log.Warn(fmt.Sprintf("aggregate: %s has a text such as 1.250, which counts as 1.25 despite csv.decimal_comma "+
			"(if the point separates thousands, remove it with the step replace)", field), logging.Surprise)
	})
}

func (w *aggregateWarnings) warnOfSecondPartition(log *slog.Logger, entry *AggregateEntry) {
	w.secondPartition.Do(func() {
		log.Warn(fmt.Sprintf("aggregate: a key of %s comes from several partitions, so the output may replace a newer result with an older one "+
			"(set the output's version to a count of the aggregate; if it has no such setting, partition the input by the key)", entry.Into), logging.Surprise)
	})
}

// keepsLastWrite reports whether the results of an aggregate reach an output in which the last write of a key wins.
func keepsLastWrite(spec *route.Spec, c *AggregateConfig) bool {
	isOwn := func(m route.Middleware) bool { return m.Config == c }

	return slices.ContainsFunc(spec.Outputs(), func(leg route.OutputLeg) bool {
		output, ok := leg.Endpoint.Config.(route.KeyedOutput)
		if !ok || !slices.ContainsFunc(slices.Concat(spec.Input.Middlewares, leg.Middlewares()), isOwn) {
			return false
		}

		key := output.RecordKey()
		return key != nil && key.Replaces && key.Version == ""
	})
}
