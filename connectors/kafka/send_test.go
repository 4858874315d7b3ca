package kafka

import (
	"errors"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/connectors"
)

func refusedRows(err error) (indexes []int) {
	if rows, ok := errors.AsType[*connectors.RowsError](err); ok {
		for _, row := range rows.Rows {
			if !row.IsRetryable() {
				indexes = append(indexes, row.Index)
			}
		}
	}

	return indexes
}

// The bad record is found only once the cluster works again. Until then, no record may pass another.
func TestARefusedBatchWaitsWhileAnotherPartitionIsInTrouble(t *testing.T) {
	w := newWriter(newTestSink(t, "127.0.0.1:1", "orders"), sinkClaim())
	defer w.Close()

	w.makeRecords(payloads("a", "b", "c", "d"), 0, 4)
	w.failed[&w.records[0]], w.failed[&w.records[1]], w.failed[&w.records[3]] = kerr.InvalidRecord, kerr.InvalidRecord, kgo.ErrRecordTimeout
	err := w.classifyFailures(w.records, 0)
	if rows, ok := errors.AsType[*connectors.RowsError](err); !ok || len(rows.Rows) != 3 || refusedRows(err) != nil {
		t.Errorf("%v", err)
	}
}

// With the class retryable, healthy messages would become dead letters after the last attempt.
func TestEachErrorCodeHasAClass(t *testing.T) {
	s := newTestSink(t, "127.0.0.1:1", "orders")
	var data []string
	for code := range int16(140) {
		cause := kerr.TypedErrorForCode(code)
		if cause == nil {
			continue
		}

		switch class := connectors.Classify(s.wrapError("produce", cause)); {
		case class == connectors.ClassData:
			data = append(data, cause.Message)
		case class != connectors.ClassConnection && (cause.Retriable || class != connectors.ClassPermanent):
			t.Errorf("%s has the class %s", cause.Message, class)
		}
	}

	if got := fmt.Sprint(data); got != "[MESSAGE_TOO_LARGE RECORD_LIST_TOO_LARGE INVALID_RECORD]" {
		t.Errorf("records are blamed for %s", got)
	}
}
