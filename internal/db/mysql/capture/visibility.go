package capture

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/wait"
)

// commitPatience is how long awaitExecuted waits before it reports an error that may pass.
const commitPatience = 15 * time.Second

var errUnconfirmed = errors.New("a transaction that was read is not visible yet (check the semi-synchronous replicas, which must confirm it)")

// owningThread follows each GTID in gtid_owned.
var owningThread = regexp.MustCompile(`#\d+`)

// awaitExecuted returns gtid_executed, once no transaction of a history is still being committed. MySQL sends a
// transaction to readers of its log first. It lists and shows it only after a semi-synchronous replica has confirmed it.
func (s *Server) awaitExecuted(ctx context.Context, read binlog.History) (binlog.History, error) {
	for deadline := time.Now().Add(commitPatience); time.Now().Before(deadline); {
		// A transaction moves from the first list to the second, so this order misses none.
		owned, err := s.readVariable(ctx, "gtid_owned")
		if err != nil {
			return binlog.History{}, err
		}

		executed, err := s.readHistory(ctx, "gtid_executed")
		if err != nil || executed.Contains(read) {
			return executed, err
		}

		logged, err := binlog.ParseHistory(strings.Trim(executed.String()+","+owningThread.ReplaceAllString(owned, ""), ","), false)
		if err != nil || !logged.Contains(read) {
			return executed, s.report.WrapError("read gtid_owned", err)
		}

		if err := wait.Sleep(ctx, 20*time.Millisecond); err != nil {
			return executed, err
		}
	}

	return binlog.History{}, s.report.WrapError("read the binary log", errUnconfirmed)
}
