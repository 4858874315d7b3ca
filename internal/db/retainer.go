package db

import "context"

// Retainer is a Source whose server keeps its log for a slot.
type Retainer interface {
	// RetainedLog returns the bytes that are kept for the slots whose names match a regular expression,
	// or -1 if there is none.
	RetainedLog(ctx context.Context, slotPattern string) (int64, error)
}
