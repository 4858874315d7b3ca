package connectors

import "context"

// OutboxSink is the Sink of the type route.OutboxType. Its config is a *route.Outbox.
type OutboxSink interface {
	Sink
	// Depth counts the messages that wait. exists is false if the store doesn't know the outbox.
	// A store on a node's disk knows only the messages of this node.
	Depth(ctx context.Context) (waiting int64, exists bool, err error)
	// Discard removes the outbox with all its messages. Its routes must not run again.
	Discard(ctx context.Context) error
}

// OutboxWriter is a PlainWriter whose messages another route sends. With exit_on_empty, a partition is
// done only when they are sent.
type OutboxWriter interface {
	PlainWriter
	// AwaitSent returns when no message waits.
	AwaitSent(ctx context.Context) error
}
