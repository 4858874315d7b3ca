package sqlitetarget

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/mqbridge/mqb/internal/replica/target/sqltarget"
	"github.com/mqbridge/mqb/message"
)

// OrderOf compares times, which are texts, by their whole seconds. That is exact if the bounds have no fraction, and if
// all times are in UTC and in the years that SQLite knows.
func (s *session) OrderOf(ctx context.Context, existing *sqltarget.Table, to *sqltarget.Column, source message.Type, bounds []string) (func(string) string, error) {
	if to.Type == message.TypeInt {
		return func(value string) string { return value }, nil
	}

	if source != message.TypeDate && source != message.TypeTimestamp && source != message.TypeInstant || slices.ContainsFunc(bounds, fraction.MatchString) {
		return nil, errors.ErrUnsupported
	}

	seconds := func(value string) string { return "unixepoch(substr(" + value + ", 1, 19))" }
	isOdd := sqltarget.JoinEach(append([]string{to.Quoted}, bounds...), " OR ", func(value string) string {
		return fmt.Sprintf("%s IS NOT NULL AND (%s IS NULL OR ltrim(substr(%[1]s, 20), '.0123456789') NOT IN ('', 'Z', '+00', '+00:00'))", value, seconds(value))
	})

	hasOdd, err := s.HasRowWith(ctx, existing.Name, isOdd)
	if hasOdd {
		return nil, errors.ErrUnsupported
	}

	return seconds, err
}

var fraction = regexp.MustCompile(`\.0*[1-9]`)
