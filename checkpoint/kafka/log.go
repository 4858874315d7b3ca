package kafka

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// markerWait is how long Load and List wait for the end of a transaction. Its marker usually comes
// within milliseconds.
const markerWait = time.Second

// errEndLost is the outcome of KAFKA-20734. Brokers that restart while a transaction ends may never
// write its marker to the partitions. They believe that it has ended, so no time-out helps.
var errEndLost = errors.New("the brokers lost the end of a transaction, as Kafka 4.3 and 4.4.0 can (KAFKA-20734): find it with kafka-transactions.sh find-hanging, and abort it in each partition")

// errRewritten means that the log doesn't continue what was read of it. It was compacted, restored or created again.
var errRewritten = errors.New("the log has changed since the previous call")

// partitionLog knows the records in one partition of the topic. Each call reads what was added
// since the previous one. It reads uncommitted messages and decides itself which of them count:
// a reader of committed messages would wait for the open transactions of other records.
//
// Compaction removes the marker of a transaction delete.retention.ms after its messages. That is
// longer than a call takes, so a call that reads a message also gets its marker. A later call may
// miss it, or a tombstone. So if a later call finds a gap in the offsets, it reads the log again.
type partitionLog struct {
	store  *Store
	number int32

	// Only one round of the store's reads at a time uses these.
	next      int64 // offset of the next message
	last      messageStamp
	committed map[string][]byte
	// open has the records in transactions without a marker, by producer id.
	open map[int64]map[string]logEntry
}

// logEntry is a message of the log. Its body is nil for a tombstone.
type logEntry struct {
	offset int64
	body   []byte
}

// messageStamp tells a message from one that another log has at its offset.
type messageStamp struct{ offset, time, producer int64 }

func stampOf(r *kgo.Record) messageStamp {
	return messageStamp{r.Offset, r.Timestamp.UnixMilli(), r.ProducerID}
}

// logQuery asks for one record, or for all with a prefix.
type logQuery struct {
	key      string
	isPrefix bool
	// after is how far the log must be read. Without it, the answer may be old.
	after barrier
	// own is the transaction of the Swap that asks, if any. The answer leaves it out.
	own *takenID
}

// logView has the records that a query asked for.
type logView map[string]recordState

type recordState struct {
	body   []byte // as committed; nil if there is none
	isOpen bool   // a transaction without a marker has the record
	writer int64  // the producer id of that transaction
}

// look reads to the end of the partition. Concurrent calls share their requests.
func (l *partitionLog) look(ctx context.Context, query logQuery) (logView, error) {
	views, err := l.store.reads.Do(ctx, l.number, query, func(ctx context.Context, queries []logQuery) (map[logQuery]logView, error) {
		ctx, cancel := l.store.throttle.WithTimeout(ctx, callTimeout)
		defer cancel()

		newest := slices.MaxFunc(queries, func(a, b logQuery) int { return cmp.Compare(a.after.end, b.after.end) }).after
		err := l.readNew(ctx, newest)
		if errors.Is(err, errRewritten) {
			l.rewind()
			err = l.readNew(ctx, newest)
		}

		views := make(map[logQuery]logView, len(queries))
		for _, query := range queries {
			views[query] = l.view(query)
		}

		return views, err
	})
	return views[query], err
}

func (l *partitionLog) view(query logQuery) logView {
	view := logView{}
	for key, body := range matching(l.committed, query) {
		view[key] = recordState{body: body}
	}

	for writer, records := range l.open {
		if query.own != nil && writer == query.own.producer {
			continue
		}

		for key := range matching(records, query) {
			view[key] = recordState{body: view[key].body, isOpen: true, writer: writer}
		}
	}

	return view
}

func matching[V any](records map[string]V, query logQuery) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		if !query.isPrefix {
			if body, ok := records[query.key]; ok {
				yield(query.key, body)
			}

			return
		}

		for key, body := range records {
			if strings.HasPrefix(key, query.key) && !yield(key, body) {
				return
			}
		}
	}
}

// awaitMarker looks at a record until no transaction has it, or until a time. Brokers confirm a commit before they
// write its marker.
func (l *partitionLog) awaitMarker(ctx context.Context, query logQuery, due time.Time) (recordState, error) {
	for tries := 0; ; tries++ {
		view, err := l.look(ctx, query)
		if err != nil || !view[query.key].isOpen || time.Now().After(due) {
			return view[query.key], err
		}

		if err := wait.Sleep(ctx, min(Backoff(tries), markerWait/10)); err != nil {
			return recordState{}, err
		}
	}
}

// load returns the stored bytes of a record, nil if there is none.
func (l *partitionLog) load(ctx context.Context, query logQuery) ([]byte, error) {
	state, err := l.awaitMarker(ctx, query, time.Now().Add(markerWait))
	if err == nil && l.hasEnded(state) {
		// Its marker was written before EndSession returned, so it must be before a new barrier.
		if query.after, err = l.writeBarrier(ctx); err != nil {
			return nil, err
		}

		if state, err = l.awaitMarker(ctx, query, time.Now().Add(markerWait)); err == nil && l.hasEnded(state) {
			err = fmt.Errorf("partition %d of %s: %w", l.number, l.store.names.topic(), errEndLost)
		}
	}

	if err != nil || !state.isOpen {
		return state.body, err
	}

	locked := &checkpoint.LockedError{Key: query.key}
	if state.body != nil {
		locked.Committed, _ = checkpoint.Decode(state.body)
	}

	return nil, locked
}

// hasEnded reports whether a record is in a transaction of a session that this store has ended.
func (l *partitionLog) hasEnded(state recordState) bool {
	_, isEnded := l.store.ended.Load(state.writer)
	return state.isOpen && isEnded
}

// list returns the committed records. It waits for open transactions until markersDue, and not for each as long as
// load, since a frozen writer may have many.
func (l *partitionLog) list(ctx context.Context, prefix string, after barrier, markersDue time.Time) (entries []checkpoint.Entry, err error) {
	view, err := l.look(ctx, logQuery{key: prefix, isPrefix: true, after: after})
	if err != nil {
		return nil, err
	}

	for key, state := range view {
		if state.isOpen && time.Now().Before(markersDue) {
			if state, err = l.awaitMarker(ctx, logQuery{key: key, after: after}, markersDue); err != nil {
				return nil, err
			}
		}

		if state.body != nil {
			record, err := checkpoint.Decode(state.body)
			entries = append(entries, checkpoint.Entry{Key: key, Record: record, Err: err})
		}
	}

	return entries, nil
}

func sortEntries(entries []checkpoint.Entry) {
	slices.SortFunc(entries, func(a, b checkpoint.Entry) int { return strings.Compare(a.Key, b.Key) })
}

func (l *partitionLog) rewind() {
	l.next, l.last, l.committed, l.open = 0, messageStamp{}, map[string][]byte{}, map[int64]map[string]logEntry{}
}

// readNew reads to the end of the partition, and at least to a barrier. It returns errRewritten if it can't continue
// the previous call.
func (l *partitionLog) readNew(ctx context.Context, after barrier) error {
	end, leader, err := l.listOffset(ctx, logEnd)
	switch {
	case err != nil:
		return err
	case end < after.end:
		end, leader = after.end, after.broker // a deposed leader has answered
	case end <= l.next && after.end == 0:
		return nil
	}

	// The last message is read again. It shows whether this is still the same log.
	resumed := l.last != messageStamp{}
	end, l.next = max(end, l.last.offset+1), l.last.offset
	for failures := 0; l.next < end; {
		before := l.next
		err := l.fetch(ctx, leader, resumed)
		switch {
		case errors.Is(err, kerr.OffsetOutOfRange) && resumed:
			return errRewritten
		case errors.Is(err, kerr.OffsetOutOfRange):
			l.rewind()
			l.next, leader, err = l.listOffset(ctx, logStart)
		case kerr.IsRetriable(err), err == nil && l.next == before: // the leader may have changed
			if err = wait.Sleep(ctx, Backoff(failures)); err == nil {
				_, leader, err = l.listOffset(ctx, logEnd)
			}

			failures++
		}

		if err != nil {
			return fmt.Errorf("read partition %d at offset %d of %d: %w", l.number, l.next, end, err)
		}
	}

	return nil
}

// Times with a special meaning for listOffset.
const (
	logEnd   = -1
	logStart = -2
)

// listOffset also returns the broker that has answered as the leader. Unlike a fetch, it never gets an end from a new
// leader that is lower than that of the old one.
func (l *partitionLog) listOffset(ctx context.Context, which int64) (offset int64, leader int32, err error) {
	partition := kmsg.NewListOffsetsRequestTopicPartition()
	partition.Partition, partition.Timestamp = l.number, which
	topic := kmsg.NewListOffsetsRequestTopic()
	topic.Topic, topic.Partitions = l.store.names.topic(), append(topic.Partitions, partition)
	request := kmsg.NewPtrListOffsetsRequest()
	request.Topics = append(request.Topics, topic)

	for _, shard := range l.store.client.RequestSharded(ctx, request) {
		if shard.Err != nil {
			return 0, 0, shard.Err
		}

		if response, ok := shard.Resp.(*kmsg.ListOffsetsResponse); ok && len(response.Topics) == 1 && len(response.Topics[0].Partitions) == 1 {
			found := response.Topics[0].Partitions[0]
			return found.Offset, shard.Meta.NodeID, kerr.ErrorForCode(found.ErrorCode)
		}
	}

	return 0, 0, kerr.UnknownTopicOrPartition
}

// fetchBytes bounds a fetch. All partitions of the topic may be read at once.
const fetchBytes = 256 << 10

var decompressor = kgo.DefaultDecompressor()

// fetch reads the next messages, without waiting for new ones.
func (l *partitionLog) fetch(ctx context.Context, leader int32, resumed bool) error {
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.Partition, partition.FetchOffset, partition.PartitionMaxBytes = l.number, l.next, fetchBytes
	topic := kmsg.NewFetchRequestTopic()
	topic.Topic, topic.Partitions = l.store.names.topic(), append(topic.Partitions, partition)
	request := kmsg.NewPtrFetchRequest()
	request.MaxBytes, request.Topics = fetchBytes, append(request.Topics, topic)

	response, err := request.RequestWith(ctx, retrying{l.store.client.Broker(int(leader))})
	if err != nil {
		return err
	}

	if len(response.Topics) != 1 || len(response.Topics[0].Partitions) != 1 {
		return nil // a broker that throttles us sends nothing
	}

	options := kgo.ProcessFetchPartitionOpts{Topic: topic.Topic, Partition: l.number, Offset: l.next, IsolationLevel: kgo.ReadUncommitted(), KeepControlRecords: true}
	fetched, next := kgo.ProcessFetchPartition(options, &response.Topics[0].Partitions[0], decompressor, nil)
	for _, record := range fetched.Records {
		if resumed && (record.Offset != l.next || record.Offset == l.last.offset && stampOf(record) != l.last) {
			return errRewritten
		}

		l.apply(record)
	}

	if fetched.Err != nil {
		return fetched.Err
	}

	if resumed && (next != l.next || fetched.HighWatermark <= l.last.offset) {
		return errRewritten
	}

	l.next = next
	return nil
}

// apply takes one message into account. The last one can be applied again.
func (l *partitionLog) apply(r *kgo.Record) {
	l.next, l.last = r.Offset+1, stampOf(r)
	key, isOurs := l.store.names.keyOf(string(r.Key))
	switch {
	case r.Attrs.IsControl():
		if isCommit(r.Key) {
			for key, entry := range l.open[r.ProducerID] {
				l.commit(key, entry)
			}
		}

		delete(l.open, r.ProducerID)
	case !isOurs:
	case r.Attrs.IsTransactional():
		if l.open[r.ProducerID] == nil {
			l.open[r.ProducerID] = map[string]logEntry{}
		}

		l.open[r.ProducerID][key] = logEntry{r.Offset, bytes.Clone(r.Value)} // or it would keep the whole response
	default:
		l.commit(key, logEntry{r.Offset, bytes.Clone(r.Value)})
	}
}

// commit also forgets earlier messages of the key that have no marker, as compaction would. A replica never gets
// a marker that was compacted away while it was down.
func (l *partitionLog) commit(key string, entry logEntry) {
	for _, records := range l.open {
		if earlier, ok := records[key]; ok && earlier.offset < entry.offset {
			delete(records, key)
		}
	}

	if entry.body == nil {
		delete(l.committed, key)
		return
	}

	l.committed[key] = entry.body
}

// isCommit reads the key of a control message: its version, then 0 for an abort and 1 for a
// commit.
func isCommit(key []byte) bool { return len(key) >= 4 && binary.BigEndian.Uint16(key[2:]) == 1 }
