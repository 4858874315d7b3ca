package kafka

import (
	"testing"

	"github.com/mqbridge/mqb/message"
)

func TestATransactionCountsTheRoomThatItHasNotFilled(t *testing.T) {
	open := (&txWriter{writer: &writer{budget: message.NewBudget(64 << 20)}}).Begin().(*txn)
	defer open.Discard()

	batch := message.NewBatch()
	batch.Append(make([]byte, 100_000), 0, 1)

	for range 20 {
		if err := open.Add(batch, 0, 1); err != nil || open.Bytes() < cap(open.batch.Arena) {
			t.Fatalf("%d rows count as %d bytes, and hold %d: %v", open.Rows(), open.Bytes(), cap(open.batch.Arena), err)
		}
	}
}
