package mysqlsource

import (
	"fmt"
	"strings"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/dial/mysql/binlog"
	"github.com/mqbridge/mqb/internal/replica"
)

// A position is "mysql/GTIDs" or "mariadb/GTIDs". A space and a note may follow. In a position of a stream, the note
// is JSON with the alterations that the stream has read but not reported yet.

// goalNote marks the result of Now.
const goalNote = "now"

func flavor(isMariaDB bool) string {
	if isMariaDB {
		return "mariadb"
	}

	return "mysql"
}

func appendHistory(dst []byte, history binlog.History) []byte {
	return append(append(append(dst, flavor(history.IsMariaDB())...), '/'), history.String()...)
}

func parsePosition(text string) (history binlog.History, note string, err error) {
	head, note, _ := strings.Cut(text, " ")
	kind, gtids, found := strings.Cut(head, "/")
	if !found || kind != flavor(true) && kind != flavor(false) {
		return history, "", fmt.Errorf("the position %q is not one of MySQL: %w", head, checkpoint.ErrForeign)
	}

	if history, err = binlog.ParseHistory(gtids, kind == flavor(true)); err != nil {
		return history, "", fmt.Errorf("%w: %w", err, checkpoint.ErrForeign)
	}

	return history, note, nil
}

// HasReached also waits for unreported alterations if the goal comes from Now. Otherwise a caller would take the
// target for complete while it still lacks a column.
func (*source) HasReached(position, goal replica.Position) bool {
	reached, note, err := parsePosition(string(position))
	wanted, kind, goalErr := parsePosition(string(goal))
	if err != nil || goalErr != nil || reached.IsMariaDB() != wanted.IsMariaDB() {
		return false
	}

	return reached.Contains(wanted) && (kind != goalNote || note == "" || note == goalNote)
}
