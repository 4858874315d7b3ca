package pgsource

import (
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres/capture"
)

// view is a parsed db.View: a position, and for a snapshot also what it sees.
type view struct {
	// end is after the commits of all its transactions.
	end          uint64
	isSnapshot   bool
	oldest, next int64
	running      []int64
}

func parseView(text db.View) *view {
	position, taken, isSnapshot := strings.Cut(string(text), " ")
	parsed := &view{end: uint64(capture.LSNOf(position)), isSnapshot: isSnapshot}
	for i, field := range strings.FieldsFunc(taken, func(c rune) bool { return c == ':' || c == ',' }) {
		switch number, _ := strconv.ParseInt(field, 10, 64); i {
		case 0:
			parsed.oldest = number
		case 1:
			parsed.next = number
		default:
			parsed.running = append(parsed.running, number)
		}
	}

	return parsed
}

// has reports whether the view has a transaction. The log has only the lower 32 bits of its id.
func (v *view) has(commit uint64, transaction uint32) bool {
	if commit >= v.end || !v.isSnapshot {
		return commit < v.end
	}

	number := v.next + int64(int32(transaction-uint32(v.next)))
	return number < v.oldest || number < v.next && !slices.Contains(v.running, number)
}
