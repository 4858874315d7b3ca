package capture

import (
	"context"
	"fmt"
	"strings"
	"time"

	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

const (
	killTimeout = 2 * time.Second
	killPause   = 20 * time.Millisecond
)

// requestKill asks the server to stop a session of mqb, and reports whether it accepted. The caller also closes its
// connection. After a restart or a failover, the id may belong to an application, so the session's row in the process
// list must meet a condition.
//
// Only an idle session gets KILL CONNECTION. MySQL closes the socket at once, and a new client may get the same file
// descriptor. A session that was about to send then writes into that client's connection.
func (s *Server) requestKill(ctx context.Context, id uint64, isOurs func(dial.Process) bool) bool {
	process, err := dial.FindProcess(ctx, s.DB, id)
	if err != nil || process.ID == 0 || !isOurs(process) {
		return false
	}

	scope := "QUERY"
	if process.Command.String == "Sleep" {
		scope = "CONNECTION"
	}

	_, err = s.DB.ExecContext(ctx, fmt.Sprintf("KILL %s %d", scope, id))
	return err == nil
}

func isSendingLog(process dial.Process) bool {
	return strings.HasPrefix(process.Command.String, "Binlog Dump")
}

// endOnServer repeats its request until the session is gone, since KILL QUERY may leave it idle.
func (s *Session) endOnServer(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), killTimeout)
	defer cancel()

	hasOurHost := func(process dial.Process) bool { return process.Host.String == s.host }
	for s.server.requestKill(ctx, s.id, hasOurHost) {
		_ = wait.Sleep(ctx, killPause)
	}
}
