package auth

import (
	"log/slog"
	"sync/atomic"

	"golang.org/x/time/rate"
)

// Audit logs changes and refused requests with the client and its address. It uses the
// level info, which is never sampled. Refusals have a rate limit, since anybody can cause
// them. The next line then has the number of suppressed ones.
type Audit struct {
	log     *slog.Logger
	limit   *rate.Limiter
	omitted atomic.Int64
}

// NewAudit returns an Audit that writes to log. It allows a burst of 60 refusals, then one per
// second.
func NewAudit(log *slog.Logger) *Audit { return &Audit{log: log, limit: rate.NewLimiter(1, 60)} }

// Refused logs an action that a client was not allowed to do.
func (a *Audit) Refused(address, action string, reason error) {
	if !a.limit.Allow() {
		a.omitted.Add(1)
		return
	}

	attrs := []any{"address", address, "action", truncateText(action), "reason", reason}
	if n := a.omitted.Swap(0); n > 0 {
		attrs = append(attrs, "suppressed", n)
	}

	a.log.Info("audit: refused", attrs...)
}

// Done logs an action of a client. status is the HTTP status of the answer.
func (a *Audit) Done(client Client, address, action string, status int, more ...any) {
	a.log.Info("audit: done", append([]any{"client", client.Name, "role", client.Role.String(), "address", address,
		"action", truncateText(action), "status", status}, more...)...)
}

// truncateText limits how much text a client can write to the log.
func truncateText(s string) string {
	const most = 256
	if len(s) > most {
		return s[:most] + "…"
	}

	return s
}
