// Package idle has the contract of inputs whose partitions may sleep at their end, such as files.
//
// A sleeping partition has no run. It keeps the stamp that its source gave before the last read, and any
// other stamp wakes it. A partition that sleeps with the stamp Gone, and that its source doesn't list, retires.
// It keeps only its checkpoint record, so it continues there if it is listed again.
//
// # Sleep
//
// The stamp is taken before a read. If that read finds the end and everything is settled, the owner may store the
// stamp in the partition's key, in the transaction that releases it. The scheduler then ignores the partition.
//
// Discovery wakes a sleeper by writing its key again. It does so if the stamp, the generation or the position
// differs, or if a node of an older release joins. A run that finds nothing to do is harmless, so every doubt wakes.
// When discovery starts, it also compares each sleeper with its checkpoint record.
//
// A partition needs memory even while it waits for its start. So if many are new, discovery stores most of them as
// sleepers with the stamp Unread, and wakes them in groups.
//
// # Retirement
//
// Only a run decides that a file is gone, since it must report an unfinished one as a gap. Discovery then deletes the
// partition's key, history and totals. The record, the epoch and the claimed mark stay. Without them, a mount that is
// briefly empty would be read twice, and a frozen claimer could create the record again. The partitions that a
// PartialError hides count as listed, so they don't retire. In an input of several Kafka topics, only the partitions
// of a deleted topic have a stamp.
package idle

import (
	"errors"
	"iter"
	"log/slog"
)

// Gone is the stamp of a partition whose data doesn't exist.
const Gone = "gone"

// Unread is stored as the stamp of a partition that discovery keeps from running: a new one that waits for its
// turn, or one that its route no longer has. No source returns it.
const Unread = "unread"

// Source is a connectors.Source whose partitions may sleep. Its readers must implement Reader.
// P is connectors.Partition, which this package is not allowed to import.
type Source[P any] interface {
	// Stamp returns a short text that changes whenever a new run might find something to do. It is ""
	// if the partition must not sleep. Stamp is cheap, and also works after Close.
	Stamp(partition P) (string, error)
}

// Keeper is a Source that holds on to data which may be deleted before a run reads it.
type Keeper[P any] interface {
	// Keep is called after each attempt to list, with the route's listed and stored partitions. Each has the stamp
	// with which it sleeps, or "". Keep returns those that need a run, whatever the listing and their stamps say.
	// The data is released soon after Close, unless another source has called Keep for the route by then.
	Keep(routeUID string, partitions iter.Seq2[P, string], log *slog.Logger) (unread []P)
}

// Reader is a connectors.Reader of a Source.
type Reader interface {
	// IdleState is called by the goroutine that reads, after each Read that has returned ErrEndOfInput.
	IdleState() State
}

// State describes a reader at the end of its input.
type State struct {
	// IsBusy means that the reader has work left that a change of the stamp wouldn't announce. For example,
	// it has yet to delete its file. The partition stays awake.
	IsBusy bool
	// Waits tells an operator why the input has data that isn't read, and what to do. It must not quote the data.
	Waits string
}

// EmptyError is the error of a listing that has reached the source, and has found no partition. All partitions that
// appear afterwards are new, so they are read from their start.
type EmptyError struct{ error }

// Empty returns an EmptyError that says what is missing.
func Empty(err error) error { return &EmptyError{err} }

func (e *EmptyError) Unwrap() error { return e.error }

// PartialError comes with the partitions of a listing that couldn't see a part of its source, such as a folder. A caller
// that needs all partitions treats it like any error.
type PartialError struct {
	Err error
	// Hides reports whether the listing may have missed the partition with these attributes.
	Hides func(attributes map[string]string) bool
}

func (e *PartialError) Error() string { return e.Err.Error() }

func (e *PartialError) Unwrap() error { return e.Err }

// SplitPartial returns an error either as a PartialError, or as a failure of the whole listing.
func SplitPartial(err error) (partial *PartialError, failure error) {
	if errors.As(err, &partial) {
		return &PartialError{err, partial.Hides}, nil // a wrapper may have masked the text
	}

	return nil, err
}
