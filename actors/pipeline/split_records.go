package pipeline

import "github.com/mqbridge/mqb/message"

// continuesRecord reports whether message i comes from the same record as the one before it.
func continuesRecord(batch *message.Batch, i int) bool {
	return i > 0 && i < batch.Len() && batch.Msg(i).Ordinal == batch.Msg(i-1).Ordinal
}

// recordEnd returns the first index from i on that isn't inside a record.
func recordEnd(batch *message.Batch, i int) int {
	for continuesRecord(batch, i) {
		i++
	}

	return i
}
