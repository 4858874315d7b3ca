package aggregate

import (
	"fmt"
	"log/slog"
	"sync"

	"github.com/mqbridge/mqb/internal/lib/logging"
)

// warnings gives each warning of an aggregate once on a node.
type warnings struct {
	rounding, floats, point, secondPartition sync.Once
}

func (w *warnings) warnOfRounding(log *slog.Logger, entry *Entry, field string) {
	w.rounding.Do(func() {
		log.Warn(fmt.Sprintf("aggregate: %s.%s is rounded: it keeps %d digits (to choose how, round the values in an earlier step)", entry.Into, field, exactDigits), logging.Surprise)
	})
}

func (w *warnings) warnOfFloats(log *slog.Logger, entry *Entry, field string) {
	w.floats.Do(func() {
		log.Warn(fmt.Sprintf("aggregate: %s.%s is shown as a float, since its values look like floats (for all its digits, set exact_sums: true)", entry.Into, field))
	})
}

// warnOfPoint only warns, since an earlier step may have made that point of a decimal comma.
func (w *warnings) warnOfPoint(log *slog.Logger, field string) {
	w.point.Do(func() {
		log.Warn(fmt.Sprintf("aggregate: %s has a text such as 1.250, which counts as 1.25 despite csv.decimal_comma "+
			"(if the point separates thousands, remove it with the step replace)", field), logging.Surprise)
	})
}

func (w *warnings) warnOfSecondPartition(log *slog.Logger, entry *Entry) {
	w.secondPartition.Do(func() {
		log.Warn(fmt.Sprintf("aggregate: a key of %s comes from several partitions, so the output may replace a newer result with an older one "+
			"(set the output's version to a count of the aggregate; if it has no such setting, partition the input by the key)", entry.Into), logging.Surprise)
	})
}
