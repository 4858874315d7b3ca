// Package lifeline ends the lease of a node whose process is known to be gone, so that its partitions
// move at once instead of after the TTL.
//
// Each node holds an idle HTTP response open, its lifeline, to a few others. A process is gone if all of
// this has happened, in this order:
//
//  1. Its address answered with its instance, and no other node advertises that address.
//  2. The other end closed the lifeline in the middle of the response. The kernel does that when a
//     process dies. A firewall drops or resets packets instead, and a node that stops ends the response.
//  3. The address refuses a new connection, or answers with another instance.
//
// In every other case, the lease expires. A wrong verdict, for example after a tunnel has died, costs the
// node its partitions. The next epoch fences it as usual.
//
// The package is part of the engine.
package lifeline

import (
	"context"
	"net/http"
	"time"

	"github.com/mqbridge/mqb/internal/lib/wait"
)

const (
	// Path is where a node serves lifelines.
	Path = "/v1/lifeline"
	// InstanceHeader names the instance that answers.
	InstanceHeader = "Mqb-Instance"

	// holdTime is the length of one response. It is below the time-outs of servers and clients.
	holdTime = 25 * time.Second
)

// Handler serves the lifelines of an instance. It ends them in order when open ends, which must
// happen before the server closes.
func Handler(open context.Context, instance string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if open.Err() != nil {
			http.Error(w, "the node is stopping", http.StatusServiceUnavailable)
			return
		}

		w.Header().Set(InstanceHeader, instance)
		if http.NewResponseController(w).Flush() != nil {
			return
		}

		held, cancel := context.WithTimeout(r.Context(), holdTime)
		defer cancel()

		_ = wait.For(held, open.Done())
	})
}
