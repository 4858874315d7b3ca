package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/checkpoint"
	dial "github.com/mqbridge/mqb/internal/dial/kafka"
)

// markerWait is how long Load and List wait for the end of a transaction. Its marker usually comes
// within milliseconds.
const markerWait = time.Second

// errEndLost is the outcome of KAFKA-20734. Brokers that restart while a transaction ends may never
// write its marker to the partitions. They believe that it has ended, so no time-out helps.
var errEndLost = errors.New("the brokers lost the end of a transaction, as Kafka 4.3 and 4.4.0 can (KAFKA-20734): find it with kafka-transactions.sh find-hanging, and abort it in each partition")

// errCompacted means that messages were removed before they were read.
var errCompacted = errors.New("the log was compacted since the previous call")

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

	mu        sync.Mutex
	next      int64 // offset of the next message
	committed map[string][]byte
	// open has the records in transactions without a marker, by producer id.
	open map[int64]map[string][]byte
}

// load returns the stored bytes of a record, nil if there is none.
func (l *partitionLog) load(ctx context.Context, key string) ([]byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.update(ctx, key); err != nil {
		return nil, err
	}

	if _, ended := l.store.ended.Load(l.writerOf(key)); ended {
		// Its marker was written before EndSession returned, so it must be there now.
		if err := l.update(ctx, key); err != nil {
			return nil, err
		}

		if _, ended := l.store.ended.Load(l.writerOf(key)); ended {
			return nil, fmt.Errorf("partition %d of %s: %w", l.number, Topic, errEndLost)
		}
	}

	body := l.committed[key]
	if !l.isOpen(key) {
		return body, nil
	}

	locked := &checkpoint.LockedError{Key: key}
	if body != nil {
		locked.Committed, _ = checkpoint.Decode(body)
	}

	return nil, locked
}

// list returns the committed records. Brokers confirm a commit before they write its marker, so it waits for
// open transactions. It begins no wait after markersDue, or each frozen writer would cost markerWait.
func (l *partitionLog) list(ctx context.Context, prefix string, markersDue time.Time) (entries []checkpoint.Entry, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.update(ctx, ""); err != nil {
		return nil, err
	}

	var openKeys []string
	for _, records := range l.open {
		openKeys = slices.AppendSeq(openKeys, maps.Keys(records))
	}

	for _, key := range openKeys {
		if strings.HasPrefix(key, prefix) && l.isOpen(key) && time.Now().Before(markersDue) {
			if err := l.update(ctx, key); err != nil {
				return nil, err
			}
		}
	}

	for key, body := range l.committed {
		if strings.HasPrefix(key, prefix) {
			record, err := checkpoint.Decode(body)
			entries = append(entries, checkpoint.Entry{Key: key, Record: record, Err: err})
		}
	}

	return entries, nil
}

func sortEntries(entries []checkpoint.Entry) {
	slices.SortFunc(entries, func(a, b checkpoint.Entry) int { return strings.Compare(a.Key, b.Key) })
}

func (l *partitionLog) isOpen(key string) bool { return l.writerOf(key) != noWriter }

// noWriter stands for a record without an open transaction.
const noWriter = int64(-1)

// writerOf returns the producer id whose open transaction has a key.
func (l *partitionLog) writerOf(key string) int64 {
	for id, records := range l.open {
		if _, ok := records[key]; ok {
			return id
		}
	}

	return noWriter
}

// update reads to the end of the partition. If a transaction with the key is open, it also waits
// for its end, at most for markerWait.
func (l *partitionLog) update(ctx context.Context, key string) error {
	err := l.readNew(ctx, key)
	if errors.Is(err, errCompacted) {
		l.rewind()
		return l.readNew(ctx, key)
	}

	return err
}

func (l *partitionLog) rewind() {
	l.next, l.committed, l.open = 0, map[string][]byte{}, map[int64]map[string][]byte{}
}

// readNew is update, except that it returns errCompacted if it can't continue the previous call.
func (l *partitionLog) readNew(ctx context.Context, key string) error {
	end, err := l.endOffset(ctx)
	if err != nil {
		return err
	}

	if end < l.next || l.committed == nil {
		// This is the first call, or the log was truncated.
		l.rewind()
	}

	if l.next >= end && !l.isOpen(key) {
		return nil
	}

	client, err := dial.Client(l.store.config,
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{Topic: {l.number: kgo.NewOffset().At(l.next)}}),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadUncommitted()),
		kgo.KeepControlRecords(),
		kgo.FetchMaxWait(100*time.Millisecond),
	)
	if err != nil {
		return err
	}
	defer client.Close()

	resumed := l.next > 0
	for l.next < end {
		if err := l.poll(ctx, client, resumed); err != nil {
			return fmt.Errorf("read partition %d at offset %d of %d: %w", l.number, l.next, end, err)
		}
	}

	waiting, cancel := context.WithTimeout(ctx, markerWait)
	defer cancel()
	for l.isOpen(key) {
		if err := l.poll(waiting, client, resumed); err != nil {
			if waiting.Err() != nil && ctx.Err() == nil {
				return nil // the caller sees that it is still open
			}

			return err
		}
	}

	return nil
}

func (l *partitionLog) endOffset(ctx context.Context) (int64, error) {
	offsets, err := kadm.NewClient(l.store.client).ListEndOffsets(ctx, Topic)
	if err != nil {
		return 0, err
	}

	offset, ok := offsets.Lookup(Topic, l.number)
	if !ok {
		return 0, kerr.UnknownTopicOrPartition
	}

	return offset.Offset, offset.Err
}

func (l *partitionLog) poll(ctx context.Context, client *kgo.Client, resumed bool) error {
	fetches := client.PollFetches(ctx)
	var err error
	fetches.EachError(func(_ string, _ int32, e error) { err = errors.Join(err, e) })
	if err != nil {
		return err
	}

	for record := range fetches.RecordsAll() {
		if resumed && record.Offset != l.next {
			return errCompacted
		}

		l.apply(record)
	}

	return nil
}

// apply takes one message into account.
func (l *partitionLog) apply(r *kgo.Record) {
	l.next = r.Offset + 1
	switch {
	case r.Attrs.IsControl():
		if isCommit(r.Key) {
			for key, body := range l.open[r.ProducerID] {
				l.commit(key, body)
			}
		}

		delete(l.open, r.ProducerID)
	case r.Attrs.IsTransactional():
		if l.open[r.ProducerID] == nil {
			l.open[r.ProducerID] = map[string][]byte{}
		}

		l.open[r.ProducerID][string(r.Key)] = r.Value
	default:
		l.commit(string(r.Key), r.Value)
	}
}

func (l *partitionLog) commit(key string, body []byte) {
	if body == nil {
		delete(l.committed, key)
		return
	}

	l.committed[key] = body
}

// isCommit reads the key of a control message: its version, then 0 for an abort and 1 for a
// commit.
func isCommit(key []byte) bool { return len(key) >= 4 && binary.BigEndian.Uint16(key[2:]) == 1 }
