package capture

import (
	"context"
	"math"
	"strconv"
	"strings"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
)

// findFork returns the timeline of the server, and the place up to which its log equals that of an earlier timeline.
// An earlier timeline of 0 is unknown, and has no fork. conn is a replication connection.
func findFork(ctx context.Context, conn *pgx.Conn, earlier int32) (present int32, fork LSN, err error) {
	system, err := pglogrepl.IdentifySystem(ctx, conn.PgConn())
	switch {
	case err != nil || earlier == 0 || earlier == system.Timeline:
		return system.Timeline, math.MaxUint64, err
	case earlier > system.Timeline:
		return system.Timeline, 0, nil
	}

	history, err := pglogrepl.TimelineHistory(ctx, conn.PgConn(), system.Timeline)

	// Each line has an earlier timeline, the place where the server left it, and a reason.
	for line := range strings.Lines(string(history.Content)) {
		if fields := strings.Fields(line); len(fields) > 1 && fields[0] == strconv.Itoa(int(earlier)) {
			fork = LSNOf(fields[1])
		}
	}

	return system.Timeline, fork, err
}
