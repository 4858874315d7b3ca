package kafka

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func TestPartitionByIsRefusedWhereItCannotWork(t *testing.T) {
	fixed := &Config{URL: "b:9092", Topic: "t", PartitionBy: "name"}
	if got := fmt.Sprint(fixed.Validate(route.Output)); !strings.Contains(got, "one partition") {
		t.Errorf("without a template: %s", got)
	}

	copied := &Config{URL: "b:9092", Topic: "t", PartitionBy: "${payload:name}"}
	if got := copied.CheckRoute(&route.Spec{FaithfulCopy: true}); len(got) != 1 || got[0].Field != "partition_by" {
		t.Errorf("in a faithful copy: %v", got)
	}
}

func TestPartitionByLeavesKeysAloneAndAllocatesNothing(t *testing.T) {
	s, err := newSink(&Config{URL: "b:9092", Topic: "t", PartitionKey: "${payload:id}", PartitionBy: "${payload:name}"}, &route.Spec{})
	if err != nil {
		t.Fatal(err)
	}

	w, b := newWriter(s, connectors.Claim{}), message.NewBatch()
	defer w.Close()

	for i := range int64(100) {
		b.Append(fmt.Appendf(nil, `{"id":%d,"name":"n%d"}`, i, i%10), i, i+1)
	}

	allocations := testing.AllocsPerRun(10, func() {
		w.releaseBatch()
		w.makeRecords(b, 0, b.Len())
	})
	if allocations > 0 {
		t.Errorf("%v allocations", allocations)
	}

	partitioner := s.partitioner().ForTopic("t")
	for i := range w.records {
		record, sameName := &w.records[i], &w.records[i%10]
		if string(record.Key) != fmt.Sprint(i) || partitioner.Partition(record, 7) != partitioner.Partition(sameName, 7) {
			t.Errorf("record %d has the key %s and the partition %d", i, record.Key, partitioner.Partition(record, 7))
		}
	}

	b.Append([]byte(`{"id":1}`), 100, 101)
	w.releaseBatch()
	if w.makeRecords(b, 100, 101); !isRefused(&w.records[0]) {
		t.Error("a record without the field has passed")
	}
}
