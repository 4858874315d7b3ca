package kafka

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/connectors/letter"
	dial "github.com/mqbridge/mqb/internal/dial/kafka"
	"github.com/mqbridge/mqb/route"
)

// Kafka deletes only the oldest records of a partition, and changes none. So the letters that were edited,
// or removed after one that stays, have a mark in a second, compacted topic. Its keys are
// "removed/PLACE" and "edited/PLACE", where PLACE is "TOPIC_ID/PARTITION/OFFSET".
const (
	marksSuffix = ".mqb-marks"
	markRemoved = "removed"
	markEdited  = "edited"
)

var _ letter.Store = (*sink)(nil)

// LetterPlace implements letter.Store.
func (s *sink) LetterPlace() (string, error) {
	if s.topic != nil {
		return "", fmt.Errorf("the topic %s is a template", s.config.Topic)
	}

	return "topic " + s.config.Topic + " at " + route.MaskURL(s.config.URL), nil
}

type recordPlace struct {
	partition int32
	offset    int64
}

// topicRange has the offsets of the committed records of a topic, by partition.
type topicRange struct {
	name       string
	id         string
	start, end map[int32]int64
}

// letterTopic is a dlq with its marks.
type letterTopic struct {
	topicRange
	removed map[recordPlace]struct{}
	edited  map[recordPlace][]byte
	// obsolete has keys of marks whose letters Kafka has deleted.
	obsolete map[string]struct{}
}

// maxObsolete is how many obsolete marks one change deletes.
const maxObsolete = 50_000

// ReadLetters implements letter.Store.
func (s *sink) ReadLetters(ctx context.Context, visit func(*letter.Letter) error) error {
	t, err := s.openLetterTopic(ctx)
	if err != nil {
		return err
	}

	return s.scanLetters(ctx, t, func(_ recordPlace, l *letter.Letter) error { return visit(l) })
}

func (s *sink) scanLetters(ctx context.Context, t *letterTopic, visit func(recordPlace, *letter.Letter) error) error {
	return s.scanTopic(ctx, t.topicRange, func(record *kgo.Record) error {
		place := recordPlace{record.Partition, record.Offset}
		if _, isRemoved := t.removed[place]; isRemoved {
			return nil
		}

		payload, isEdited := t.edited[place]
		if !isEdited {
			payload = bytes.Clone(record.Value)
		}

		l := &letter.Letter{Payload: payload, MessageKey: bytes.Clone(record.Key), Metadata: make(map[string]string, len(record.Headers))}
		for _, header := range record.Headers {
			l.Metadata[header.Key] = string(header.Value)
		}

		if len(payload) > 0 {
			delete(l.Metadata, metaTombstone)
		} else if record.Value == nil {
			l.Metadata[metaTombstone] = string(yes)
		}

		l.ID = cmp.Or(l.Metadata[route.IDKey], t.describePlace(place))
		return visit(place, l)
	})
}

// ChangeLetters implements letter.Store. It deletes the records before the first letter that stays in each
// partition, and marks the others.
func (s *sink) ChangeLetters(ctx context.Context, changes letter.Changes) error {
	t, err := s.openLetterTopic(ctx)
	if err != nil {
		return err
	}

	changed, firstKept := map[recordPlace]*letter.Change{}, map[int32]int64{}
	err = s.scanLetters(ctx, t, func(place recordPlace, l *letter.Letter) error {
		change := changes.Find(l)
		if change != nil {
			changed[place] = change
		}

		if _, hasKept := firstKept[place.partition]; !hasKept && (change == nil || !change.Remove) {
			firstKept[place.partition] = place.offset
		}

		return nil
	})
	if err != nil || len(changed) == 0 {
		return err
	}

	starts := s.deleteOldest(ctx, t, firstKept)

	var marks []*kgo.Record
	for place, change := range changed {
		switch {
		case !change.Remove:
			marks = append(marks, &kgo.Record{Key: []byte(markEdited + "/" + t.describePlace(place)), Value: append([]byte{}, change.Payload...)})
		case place.offset >= starts[place.partition]:
			marks = append(marks, &kgo.Record{Key: []byte(markRemoved + "/" + t.describePlace(place)), Value: yes})
		}
	}

	for key := range t.obsolete {
		marks = append(marks, &kgo.Record{Key: []byte(key)})
	}

	return s.writeMarks(ctx, marks)
}

// deleteOldest returns the new start of the partitions in which it has deleted records. The brokers may
// refuse, for example for a compacted topic. Marks are enough then.
func (s *sink) deleteOldest(ctx context.Context, t *letterTopic, firstKept map[int32]int64) map[int32]int64 {
	var offsets kadm.Offsets
	for partition, end := range t.end {
		if kept, ok := firstKept[partition]; ok {
			end = kept
		}

		if end > t.start[partition] {
			offsets.AddOffset(t.name, partition, end, -1)
		}
	}

	client, err := s.sharedClient()
	if err != nil || offsets == nil {
		return nil
	}

	ctx, cancel := s.withQueryTimeout(ctx)
	defer cancel()

	starts := map[int32]int64{}
	deleted, _ := kadm.NewClient(client).DeleteRecords(ctx, offsets)
	deleted.Each(func(result kadm.DeleteRecordsResponse) {
		if result.Err == nil {
			starts[result.Partition] = result.LowWatermark
		}
	})

	return starts
}

func (s *sink) writeMarks(ctx context.Context, marks []*kgo.Record) error {
	if len(marks) == 0 {
		return nil
	}

	ctx, cancel := s.withQueryTimeout(ctx)
	defer cancel()

	topic := s.config.Topic + marksSuffix
	client, err := dial.Client(s.settings.dial, kgo.DefaultProduceTopic(topic), kgo.AllowIdempotentProduceCancellation())
	if err != nil {
		return s.wrapTopicError(topic, "connect", err)
	}
	defer client.Close()

	if _, err := s.describeNamed(ctx, topic); err != nil {
		if err := dial.CreateStateTopic(ctx, client, s.config.marksState(), 1, map[string]string{"cleanup.policy": "compact"}); err != nil {
			return s.wrapTopicError(topic, "create topic", err)
		}
	}

	if err := client.ProduceSync(ctx, marks...).FirstErr(); err != nil {
		return s.wrapTopicError(topic, "produce", err)
	}

	return nil
}

func (t *letterTopic) describePlace(place recordPlace) string {
	return fmt.Sprintf("%s/%d/%d", t.id, place.partition, place.offset)
}

// openLetterTopic reads the marks first. A letter that is deleted meanwhile may lose its mark, but
// then its record can't be read either.
func (s *sink) openLetterTopic(ctx context.Context) (*letterTopic, error) {
	letters, err := s.findRange(ctx, s.config.Topic)
	if err != nil {
		return nil, err
	}

	t := &letterTopic{topicRange: letters, removed: map[recordPlace]struct{}{}, edited: map[recordPlace][]byte{}, obsolete: map[string]struct{}{}}
	marks, err := s.findRange(ctx, s.config.Topic+marksSuffix)
	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		return t, nil // this user can't have written marks
	}

	if err != nil {
		return nil, err
	}

	return t, s.scanTopic(ctx, marks, func(mark *kgo.Record) error {
		t.addMark(string(mark.Key), mark.Value)
		return nil
	})
}

func (t *letterTopic) addMark(key string, value []byte) {
	fields := strings.Split(key, "/")
	if value == nil || len(fields) != 4 {
		delete(t.obsolete, key)
		return
	}

	partition, err := strconv.ParseInt(fields[2], 10, 32)
	offset, offsetErr := strconv.ParseInt(fields[3], 10, 64)
	place := recordPlace{int32(partition), offset}
	switch {
	case err != nil || offsetErr != nil:
	case fields[1] != t.id || offset < t.start[place.partition]:
		if len(t.obsolete) < maxObsolete {
			t.obsolete[key] = struct{}{}
		}
	case fields[0] == markRemoved:
		t.removed[place] = struct{}{}
	case fields[0] == markEdited:
		t.edited[place] = bytes.Clone(value)
	}
}

// findRange returns an empty range if the topic doesn't exist.
func (e *endpoint) findRange(ctx context.Context, topic string) (topicRange, error) {
	ctx, cancel := e.withQueryTimeout(ctx)
	defer cancel()

	info, err := e.describeNamed(ctx, topic)
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		return topicRange{name: topic}, nil
	}

	if err != nil {
		return topicRange{}, err
	}

	client, err := e.sharedClient()
	if err != nil {
		return topicRange{}, err
	}

	found := topicRange{name: topic, id: fmt.Sprintf("%x", info.id[:])}
	if found.start, err = (offsetListing{millis: logStart}).ofTopic(ctx, client, topic, info); err == nil {
		found.end, err = offsetListing{millis: logEnd, isolation: 1}.ofTopic(ctx, client, topic, info)
	}

	if err != nil {
		return topicRange{}, e.wrapTopicError(topic, "list offsets", err)
	}

	return found, nil
}

// ofTopic returns an offset for each partition of a topic.
func (l offsetListing) ofTopic(ctx context.Context, client *kgo.Client, topic string, info topicInfo) (_ map[int32]int64, err error) {
	var partitions []ledPartition
	for number := range info.leaders {
		partitions = append(partitions, info.withEpoch(topicPartition{topic, number}))
	}

	results, offsets := offsetResults{}, map[int32]int64{}
	l.send(ctx, client, partitions, results)
	for _, p := range partitions {
		result := results.of(p.topicPartition)
		offsets[p.number], err = result.offset, cmp.Or(err, result.err)
	}

	return offsets, err
}

// scanPause is how long scanTopic waits for records before it asks whether they still exist.
const scanPause = 2 * time.Second

// scanTopic visits the records of a range. It skips those that are deleted meanwhile.
func (e *endpoint) scanTopic(ctx context.Context, r topicRange, visit func(*kgo.Record) error) error {
	unread := map[int32]kgo.Offset{}
	for partition, end := range r.end {
		if r.start[partition] < end {
			unread[partition] = kgo.NewOffset().AtStart()
		}
	}

	if len(unread) == 0 {
		return nil
	}

	client, err := dial.Client(e.settings.dial,
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{r.name: unread}),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(),
		kgo.FetchMaxBytes(firstFetchBytes), kgo.FetchMaxWait(100*time.Millisecond), kgo.MaxDecompressBatchBytes(unpackLimit(e.spec.MaxRecordBytes)))
	if err != nil {
		return e.wrapTopicError(r.name, "connect", err)
	}
	defer client.Close()

	open := map[int32]int64{} // the ends that weren't reached yet
	for partition := range unread {
		open[partition] = r.end[partition]
	}

	for len(open) > 0 {
		records, err := e.pollRange(ctx, client, r.name, open)
		if err != nil {
			return err
		}

		for _, record := range records {
			if record.Offset < r.end[record.Partition] && !record.Attrs.IsControl() {
				if err := visit(record); err != nil {
					return err
				}
			}

			if record.Offset+1 >= r.end[record.Partition] {
				delete(open, record.Partition)
				client.PauseFetchPartitions(map[string][]int32{r.name: {record.Partition}})
			}
		}
	}

	return nil
}

// pollRange returns the next records. If there are none, it closes the partitions that have lost theirs.
func (e *endpoint) pollRange(ctx context.Context, client *kgo.Client, topic string, open map[int32]int64) ([]*kgo.Record, error) {
	polling, cancel := context.WithTimeout(ctx, scanPause)
	defer cancel()

	fetches := client.PollFetches(polling)
	switch err := fetches.Err(); {
	case err == nil:
		return fetches.Records(), nil
	case !errors.Is(err, context.DeadlineExceeded):
		return nil, e.wrapTopicError(topic, "fetch", err)
	}

	now, err := e.findRange(ctx, topic)
	for partition, end := range open {
		if now.start[partition] >= min(end, now.end[partition]) {
			delete(open, partition)
		}
	}

	return fetches.Records(), err
}
