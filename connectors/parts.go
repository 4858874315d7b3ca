package connectors

import (
	"context"

	"github.com/mqbridge/mqb/checkpoint"
)

// PromiseState says what has become of a part that an earlier run promised.
type PromiseState int

const (
	// PromiseOpen: the part doesn't exist. This run must make it again, as it was promised.
	PromiseOpen PromiseState = iota
	// PromiseKept: the part exists.
	PromiseKept
	// PromiseRevoked: the part doesn't exist, and nobody can create it any more. Its records belong in new parts.
	PromiseRevoked
)

// PartRevoker is a PartWriter that can give up a promise. Sources that declare Changing need one. A
// former owner may still try to create the part at any time, so its name must be blocked for good. A new
// part never gets a blocked name.
type PartRevoker interface {
	PartWriter
	// Resolve returns the state of a promise. If the source is Changing, it revokes an open one.
	Resolve(ctx context.Context, in checkpoint.Intent) (PromiseState, error)
	// Revoke is called if the source no longer has the promised records. It blocks the name, unless the
	// part exists by now. ok is false if the writer would rather stop the partition.
	Revoke(ctx context.Context, in checkpoint.Intent) (ok bool, err error)
}

// PartMatcher is a PartWriter that recognizes a replay by the content of its parts. The goroutine that
// stages records calls it.
type PartMatcher interface {
	PartWriter
	// Earlier returns the ranges of the parts after the position that existed when the run began, sorted by
	// their first numbers. They may overlap.
	Earlier() []Range
	// Repeats reports whether an earlier part with this range has the same messages as the open part.
	Repeats(ctx context.Context, earlier Range) (bool, error)
}

// PartSetWriter is a PartWriter that makes a set of parts for one promise, such as one for each folder. Its
// Stage ends at the first message that it refuses, and keeps the messages before it. The goroutine that
// stages records calls its methods.
type PartSetWriter interface {
	PartWriter
	// Begin is called before the first Stage, with the Schema at the position. varies means that
	// middlewares may make other messages of the same records.
	Begin(schema []byte, varies bool)
	// Schema returns what the writer has learned about the types in the sealed parts. It may be nil.
	Schema() []byte
	// IsFull reports whether the open set should end before roll says so.
	IsFull() bool
}
