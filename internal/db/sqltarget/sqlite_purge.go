package sqltarget

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/mqbridge/mqb/message"
)

// orderOf compares times, which are texts, by their whole seconds. That is exact if the bounds have no fraction, and if
// all times are in UTC and in the years that SQLite knows.
func (s *sqliteSession) orderOf(ctx context.Context, existing *table, to *column, source message.Type, bounds []string) (func(string) string, error) {
	if to.Type == message.TypeInt {
		return func(value string) string { return value }, nil
	}

	if source != message.TypeDate && source != message.TypeTimestamp && source != message.TypeInstant || slices.ContainsFunc(bounds, fraction.MatchString) {
		return nil, errors.ErrUnsupported
	}

	seconds := func(value string) string { return "unixepoch(substr(" + value + ", 1, 19))" }
	isOdd := joinEach(append([]string{to.quoted}, bounds...), " OR ", func(value string) string {
		return fmt.Sprintf("%s IS NOT NULL AND coalesce(unixepoch(%[1]s) - %s, -1) NOT IN (0, 1)", value, seconds(value))
	})

	hasOdd, err := s.hasRowWith(ctx, existing.name, isOdd)
	if hasOdd {
		return nil, errors.ErrUnsupported
	}

	return seconds, err
}

var fraction = regexp.MustCompile(`\.0*[1-9]`)
