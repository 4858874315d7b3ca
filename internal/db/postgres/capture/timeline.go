package capture

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/fault"
)

// CheckTimeline returns the timeline of the server, and fault.ErrGap unless its log has all that was read on another
// one. That is 0 if it is unknown. conn is a replication connection.
//
// The reader of a failover slot may be ahead of the standby that takes over. Once the new log has grown past the
// position, only the timeline shows that it has other changes there.
func CheckTimeline(ctx context.Context, conn *pgx.Conn, timeline int32, read LSN) (present int32, err error) {
	system, err := pglogrepl.IdentifySystem(ctx, conn.PgConn())
	if err != nil || timeline == 0 || timeline == system.Timeline {
		return system.Timeline, err
	}

	var history pglogrepl.TimelineHistoryResult
	if timeline < system.Timeline {
		if history, err = pglogrepl.TimelineHistory(ctx, conn.PgConn(), system.Timeline); err != nil {
			return 0, err
		}
	}

	// Each line has an earlier timeline, the place where the server left it, and a reason.
	for line := range strings.Lines(string(history.Content)) {
		if fields := strings.Fields(line); len(fields) > 1 && fields[0] == strconv.Itoa(int(timeline)) && read <= parseLSN(fields[1]) {
			return system.Timeline, nil
		}
	}

	return 0, fmt.Errorf("the server's log doesn't have timeline %d up to the position %s: a server without the last changes has taken over: %w", timeline, read, fault.ErrGap)
}
