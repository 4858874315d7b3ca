package expr

import (
	"encoding/json"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/shopspring/decimal"

	"github.com/mqbridge/mqb/internal/lib/logging"
)

// mixWarning tells the user, once, that an expression has tested whether a text such as "10" equals a number. It
// never does, as in mq-bridge, but all fields of CSV are texts. A nil *mixWarning says nothing.
type mixWarning struct {
	log     atomic.Pointer[slog.Logger]
	isGiven atomic.Bool
}

// WarnTo sets the log that gets a warning when the filter first compares a text with a number. log may be nil.
func (f *Filter) WarnTo(log *slog.Logger) { f.warning.log.Store(log) }

// WarnTo is as for a Filter. x may be nil too.
func (x *Expression) WarnTo(log *slog.Logger) {
	if x != nil {
		x.warning.log.Store(log)
	}
}

func (w *mixWarning) isPending() bool { return w != nil && !w.isGiven.Load() && w.log.Load() != nil }

func (w *mixWarning) give(source string) {
	if log := w.log.Load(); log != nil && !w.isGiven.Swap(true) {
		log.Warn(source+" compares a text with a number, and these never match (convert the text with number())", logging.Surprise, logging.Event)
	}
}

// checkOperands takes values that have been found to differ.
func (w *mixWarning) checkOperands(source string, v operand, others ...operand) {
	for _, other := range others {
		isMixed := v.kind == isText && other.kind == isNumber || v.kind == isNumber && other.kind == isText
		if isMixed && w.isPending() && v.asNumber().kind == other.asNumber().kind {
			w.give(source)
		}
	}
}

// watch returns the function of a program, which checks its arguments if it tests for equality.
func (w *mixWarning) watch(source, name string, call func(...any) (any, error)) func(...any) (any, error) {
	if !slices.Contains([]string{"==", "!=", "in", "contains"}, name) {
		return call
	}

	return func(a ...any) (any, error) {
		result, err := call(a...)
		if isEqual := result == (name != "!="); !isEqual && w.isPending() && (areMixed(a[0], a[1]) || areMixed(a[1], a[0])) {
			w.give(source)
		}

		return result, err
	}
}

// areMixed reports whether one is a text with a number, and other a number, or the reverse. other may be a list of them.
func areMixed(one, other any) bool {
	switch other := other.(type) {
	case []any:
		return slices.ContainsFunc(other, func(item any) bool { return areMixed(one, item) || areMixed(item, one) })
	case interval:
		return !other.ofDates && isNumericText(one)
	case json.Number, decimal.Decimal, int:
		return isNumericText(one)
	}

	return false
}
