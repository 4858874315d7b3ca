package kafka

import (
	"encoding/binary"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestABatchThatIsCutOffIsNotTakenForDamage(t *testing.T) {
	t.Parallel()
	batch := (&kmsg.RecordBatch{Magic: 2, NumRecords: 1, Records: make([]byte, 100)}).AppendTo(nil) // its checksum is wrong
	binary.BigEndian.PutUint32(batch[batchLengthAt:], uint32(len(batch)-12))

	for size, isFailure := range map[int]bool{5: false, 80: false, len(batch): true} {
		answer := &kmsg.FetchResponseTopicPartition{RecordBatches: batch[:size]}
		result, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{}, answer, kgo.DefaultDecompressor(), nil)
		if isUnpackFailure(result.Err, answer.RecordBatches) != isFailure {
			t.Errorf("%d bytes give %v", size, result.Err)
		}
	}
}
