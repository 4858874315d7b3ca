package kafka

import (
	"cmp"
	"context"
	"errors"
	"iter"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
)

// selection says which records to send.
type selection bool

const (
	allRecords    selection = false
	failedRecords selection = true
)

// deliver sends the records, whose messages begin at first. A broker refuses a whole batch for one bad
// record, and the later records of the partition fail too. These are sent again in smaller groups.
func (w *writer) deliver(ctx context.Context, first int, which selection) error {
	return w.splitter.Write(ctx, first, first+len(w.records), func(ctx context.Context, i, j int) error {
		records := w.records[i-first : j-first]
		if err := w.sendRecords(ctx, w.selectRecords(records, which)); err != nil {
			return err
		}

		which = failedRecords
		return w.classifyFailures(records, i)
	})
}

// selectRecords yields the records that can be sent.
func (w *writer) selectRecords(records []kgo.Record, which selection) iter.Seq[*kgo.Record] {
	return func(yield func(*kgo.Record) bool) {
		for k := range records {
			if r := &records[k]; !isRefused(r) && (which == allRecords || w.failed[r] != nil) && !yield(r) {
				return
			}
		}
	}
}

// classifyFailures returns the result of records for batches.Send. Their messages begin at first.
func (w *writer) classifyFailures(records []kgo.Record, first int) error {
	if len(w.failed) == 0 {
		return nil
	}

	var rows connectors.RowsError
	var trouble, refusal error
	for k := range records {
		r := &records[k]
		cause := w.failed[r]
		if cause == nil {
			continue
		}

		err := w.explainFailure(r, cause)
		switch class := connectors.Classify(err); {
		case class == connectors.ClassPermanent:
			return err // every other message would fail too
		case isRefused(r):
		case errors.Is(cause, kerr.CorruptMessage):
			// The network may have damaged it, but brokers before 2.4 also answer so to a record without a key.
			refusal = cmp.Or(refusal, batches.Doubtful(err))
		case class == connectors.ClassData:
			refusal = cmp.Or(refusal, batches.HasBadRecord(err))
		default:
			// The cluster has a problem with its leaders or replicas. A dlq would not help.
			err = connectors.Connection(err)
			trouble = cmp.Or(trouble, err)
			w.dropStaleClient(cause)
		}

		rows.Add(first+k, err)
	}

	if trouble == nil && refusal != nil {
		return refusal
	}

	// While the cluster is in trouble, nothing is sent again to find a bad record.
	for k, row := range rows.Rows {
		if !row.IsRetryable() && !isRefused(&records[row.Index-first]) {
			rows.Rows[k].Err = trouble
		}
	}

	return rows.AsError()
}

func (w *writer) explainFailure(r *kgo.Record, err error) error {
	switch {
	case errors.Is(err, kerr.InvalidTimestamp) && w.hasCopiedTimes:
		err = badRecord(err, "the limits are message.timestamp.before.max.ms and message.timestamp.after.max.ms of the topic")
	case errors.Is(err, context.DeadlineExceeded):
		err = kgo.ErrRecordTimeout
	}

	return w.sink.wrapTopicError(cmp.Or(r.Topic, w.sink.config.Topic), "produce", err)
}

// dropStaleClient replaces the client if a topic is gone, since it never writes to a topic that was created
// again. After all other failures, the client continues with a new epoch of its producer id, and brokers
// refuse late requests of the failed attempt. With a new producer id they would accept them, out of order.
func (w *writer) dropStaleClient(cause error) {
	if errors.Is(cause, kerr.UnknownTopicID) || errors.Is(cause, kerr.UnknownTopicOrPartition) {
		w.abandonClient()
		w.sink.producers.dropIdle()
		w.forgetTopics()
		if w.topics == nil && w.copied != nil {
			w.newTopics = []string{w.sink.config.Topic} // a new topic may have other partitions, and lacks the earlier records
		}
	}
}
