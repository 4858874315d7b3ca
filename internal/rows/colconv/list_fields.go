package colconv

import (
	"cmp"
	"slices"

	"github.com/mqbridge/mqb/message"
)

// WithAmbiguousPoint describes the cells of a file in which 1.250 may mean 1250.
//
// listFields are set if the only reason is cells such as "38,40" in these fields, which may also be lists. They
// travel as the Labels of the result, since only an output can tell; see RestFor.
func WithAmbiguousPoint(cell message.Column, listFields []string) *message.Column {
	notation := *cmp.Or(cell.Notation, &message.Notation{})
	notation.AmbiguousPoint = true
	cell.Notation, cell.Labels = &notation, listFields

	return &cell
}

// RestFor returns the Rest of a table for an output. A point isn't ambiguous if the output has text columns
// for all list fields. table may be nil.
func RestFor(table *message.Table, isText func(field string) bool) *message.Column {
	if table == nil {
		return nil
	}

	rest := table.Rest
	mayHaveNumbers := func(field string) bool { return !isText(field) }
	if rest == nil || rest.Notation == nil || len(rest.Labels) == 0 || slices.ContainsFunc(rest.Labels, mayHaveNumbers) {
		return rest
	}

	cell, notation := *rest, *rest.Notation
	notation.AmbiguousPoint = false
	cell.Notation, cell.Labels = &notation, nil

	return &cell
}
