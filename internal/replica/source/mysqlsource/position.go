package mysqlsource

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
)

// A position is "mysql/GTIDs" or "mariadb/GTIDs". A space and a note may follow. In a position of a stream, the note
// is JSON with the alterations that the stream has read but not reported yet.
//
// "|SCOPE|XID|XID…" may follow the GTIDs. These XA transactions are prepared, and have changed no table of that scope.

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
	head, _, _ = strings.Cut(head, "|")
	kind, gtids, found := strings.Cut(head, "/")
	if !found || kind != flavor(true) && kind != flavor(false) {
		return history, "", fmt.Errorf("the position %q is not one of MySQL: %w", head, checkpoint.ErrForeign)
	}

	if history, err = binlog.ParseHistory(gtids, kind == flavor(true)); err != nil {
		return history, "", fmt.Errorf("%w: %w", err, checkpoint.ErrForeign)
	}

	return history, note, nil
}

// scopeOf stands for the tables that a server's selection includes.
func scopeOf(server *server) string {
	text := fmt.Sprintf("%q %q %q", server.database, server.selection.Tables, server.selection.ExcludedTables)
	return strconv.FormatUint(xxh3.HashString(text), 16)
}

// appendPrepared lets a later stream ignore the commits of XA transactions that don't concern the sync.
func (s *stream) appendPrepared(position []byte) []byte {
	var xids []string
	for xid, tables := range s.prepared {
		if len(tables) == 0 {
			xids = append(xids, xid)
		}
	}

	if len(xids) == 0 {
		return position
	}

	slices.Sort(xids)
	return append(position, "|"+s.scope+"|"+strings.Join(xids, "|")...)
}

// resumePrepared ignores the transactions of another scope, since they may have changed a table that is synced now.
func (s *stream) resumePrepared(from db.Position) {
	head, _, _ := strings.Cut(string(from), " ")
	if _, xids, found := strings.Cut(head, "|"+s.scope+"|"); found {
		for xid := range strings.SplitSeq(xids, "|") {
			s.prepared[xid] = nil
		}
	}
}

// HasReached also waits for unreported alterations if the goal comes from Now. Otherwise a caller would take the
// target for complete while it still lacks a column.
func (*source) HasReached(position, goal db.Position) bool {
	reached, note, err := parsePosition(string(position))
	wanted, kind, goalErr := parsePosition(string(goal))
	if err != nil || goalErr != nil || reached.IsMariaDB() != wanted.IsMariaDB() {
		return false
	}

	return reached.Contains(wanted) && (kind != goalNote || note == "" || note == goalNote)
}
