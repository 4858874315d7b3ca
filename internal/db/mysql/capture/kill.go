package capture

import (
	"context"
	"fmt"
	"time"

	"github.com/mqbridge/mqb/internal/wait"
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
func (s *Server) requestKill(ctx context.Context, id uint64, condition string, args ...any) bool {
	var isIdle bool
	query := fmt.Sprintf("SELECT command = 'Sleep' FROM information_schema.processlist WHERE id = %d AND %s", id, condition)
	if s.DB.QueryRowContext(ctx, query, args...).Scan(&isIdle) != nil {
		return false
	}

	scope := "QUERY"
	if isIdle {
		scope = "CONNECTION"
	}

	_, err := s.DB.ExecContext(ctx, fmt.Sprintf("KILL %s %d", scope, id))
	return err == nil
}

// endOnServer repeats its request until the session is gone, since KILL QUERY may leave it idle.
func (s *Session) endOnServer(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), killTimeout)
	defer cancel()

	for s.server.requestKill(ctx, s.id, "host = ?", s.host) {
		_ = wait.Sleep(ctx, killPause)
	}
}
