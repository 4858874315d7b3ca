package config

import (
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/pool"
)

// Timeouts of a writer's session. They end blocked statements of a live process. The next
// owner ends the session of a frozen one (Store.EndSession).
const (
	LockTimeout      = 10 * time.Second
	StatementTimeout = 2 * time.Minute
	// StatementsPerCommit makes the limit of a commit from that of a statement. Only the server enforces
	// the latter, and it may be frozen.
	StatementsPerCommit = 3
	// SilentTimeout releases the locks of a frozen writer if no other node takes over.
	SilentTimeout = time.Minute
)

// LoadTimeout replaces the timeouts of a session. A load deletes all earlier rows in one
// statement, and waits for a slow input.
const LoadTimeout = time.Hour

// ReplyTimeout bounds the end of a transaction after an error.
const ReplyTimeout = 5 * time.Second

// Sharing returns how the endpoint uses the connections of its node.
func (c *Endpoint) Sharing(site connectors.Site) pool.Options {
	return pool.Options{
		Servers: pool.OfNode(site.Env.Scope), Route: site.Spec.Name, Credentials: pool.Credentials(c.TLS, site.Spec.Access),
		Max: int(c.MaxConnections), Min: int(c.MinConnections), MaxIdle: c.IdleTimeout, MaxLifetime: c.MaxLifetime,
	}
}

// WriterSharing returns the options for the transactions of an output. A load has a connection of its own, outside of
// the bound. It waits for its input within its transaction, and that may need one of the shared connections.
func (c *Endpoint) WriterSharing(shared pool.Options) pool.Options {
	if c.Loads() {
		return pool.Options{MaxIdle: time.Second}
	}

	return shared
}
