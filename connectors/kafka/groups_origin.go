package kafka

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"log/slog"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/resume"
	"github.com/mqbridge/mqb/message"
)

// headerOrigin has the prefix of a record's stretch, followed by the record's offset in the source.
const headerOrigin = "mqb.origin"

// replayOrigin is the value of headerOrigin in a replayed dead letter.
var replayOrigin = []byte("replay")

// originBytes is the longest value of headerOrigin.
const originBytes = 22 + 1 + 8 + 1 + 19

// stretch is a range of source offsets that a route has copied once, in order, into one partition. It is the SinkState of
// an output with groups. A move of the position begins a new stretch, for which all earlier records are foreign.
type stretch struct {
	// Prefix is the id of the source's topic and a random text, each followed by a slash. It is "" before the first commit.
	Prefix string `json:"prefix"`
	From   int64  `json:"from"`
	Next   int64  `json:"next"`
	// Target is the id of the topic that has the records, once there are any.
	Target string `json:"target,omitempty"`
	// Base was the end of the partition in the target when the stretch began, and BaseTopic the id of its topic.
	Base      int64  `json:"base,omitempty"`
	BaseTopic string `json:"base_topic,omitempty"`
}

// baseIn returns Base, or -1 if that is unknown for a topic.
func (s stretch) baseIn(topic topicInfo) int64 {
	if s.BaseTopic != topic.id.String() {
		return -1
	}

	return s.Base
}

// stretchOf returns the stretch that ends at the position of a record. It is empty if someone else has moved that position.
func stretchOf(record checkpoint.Record) (found stretch, at position, err error) {
	at, err = decodePosition(record.Position)
	if json.Unmarshal(record.SinkState, &found) != nil || found.Next != at.offset {
		found = stretch{From: at.offset, Next: at.offset}
	}

	return found, at, err
}

// foreign is the source offset of a record that isn't part of the stretch. It sorts before all others.
const foreign = -1

func (s stretch) sourceOffset(record *kgo.Record) int64 {
	for _, header := range record.Headers {
		if n := len(s.Prefix); header.Key == headerOrigin && n > 0 && len(header.Value) > n && string(header.Value[:n]) == s.Prefix {
			if offset, err := strconv.ParseInt(string(header.Value[n:]), 10, 64); err == nil && offset >= 0 {
				return offset
			}
		}
	}

	return foreign
}

// isMirrored reports whether a record was replayed, or copied from the stretch's topic. A service may pass on the header of
// a record that it has read, but that names another topic.
func (s stretch) isMirrored(record *kgo.Record) bool {
	topic := s.Prefix[:strings.IndexByte(s.Prefix, '/')+1]
	return slices.ContainsFunc(record.Headers, func(header kgo.RecordHeader) bool {
		return header.Key == headerOrigin && (bytes.Equal(header.Value, replayOrigin) || topic != "" && bytes.HasPrefix(header.Value, []byte(topic)))
	})
}

// origin keeps the stretch of one run. Only the goroutine that commits uses it, or the session while that one waits.
type origin struct {
	sink      *sink
	claim     connectors.Claim
	topic     string // in the target
	partition int32

	stretch, pending stretch
	pendingRecord    checkpoint.Record
	// committed is the last record of the run, for the follower.
	committed atomic.Pointer[checkpoint.Record]
}

// newOrigin returns nil without groups, and for a replay of dead letters, whose partition is none of the input.
func newOrigin(s *sink, claim connectors.Claim) *origin {
	partition, err := strconv.ParseInt(claim.Partition.Attributes[attrPartition], 10, 32)
	topic, ok := s.targetOf(claim.Partition.Attributes[attrTopic])
	if err != nil || !ok || !s.config.FollowsGroups() {
		return nil
	}

	o := &origin{sink: s, claim: claim, topic: topic, partition: int32(partition)}
	o.stretch, _, _ = stretchOf(claim.Record) // the reader reports a bad position
	o.committed.Store(&claim.Record)
	return o
}

// begin names the stretch before its first records are made.
func (o *origin) begin(ctx context.Context, swap connectors.Swap, messages *message.Batch) error {
	if o == nil || o.stretch.Prefix != "" {
		return nil
	}

	end, err := decodePosition(swap.Record.Position)
	if err != nil {
		return err
	}

	if o.committed.Load().Position.IsZero() {
		start, err := o.findStart(ctx)
		if err != nil {
			return err
		}

		if o.stretch.From = min(start, end.offset); messages.Len() > 0 {
			o.stretch.From = min(start, messages.Msg(0).Ordinal)
		}
	}

	o.noteBase(ctx)
	o.stretch.Prefix = base64.RawURLEncoding.EncodeToString(end.topic[:]) + "/" + rand.Text()[:8] + "/"
	return nil
}

// noteBase lets a hand-over tell older records of the target from newer ones, even if no copy is between them. A failure
// must not stop the copy, and leaves the base unknown.
func (o *origin) noteBase(ctx context.Context) {
	topic, _ := o.sink.describeNamed(ctx, o.topic)
	if bounds, err := o.sink.boundsOf(ctx, topic.withEpoch(topicPartition{o.topic, o.partition})); err == nil {
		o.stretch.Base, o.stretch.BaseTopic = bounds.end, topic.id.String()
	}
}

// findStart asks where a run without a position starts. The run's own reader has asked earlier, so its answer wasn't higher.
// The first message can't tell, since a filter may have dropped earlier ones.
func (o *origin) findStart(ctx context.Context) (int64, error) {
	claim := o.claim
	if claim.Start == resume.AfterCopies {
		return math.MaxInt64, nil // a later start is safe, and spares a second search
	}

	claim.Log = slog.New(slog.DiscardHandler)
	opened, err := o.sink.mirror.input.Open(ctx, claim)
	if err != nil {
		return 0, err
	}
	defer opened.Close()

	return opened.(*reader).next, nil
}

// extend returns the position of a transaction, with the stretch that includes its records.
func (o *origin) extend(ctx context.Context, swap connectors.Swap, records []kgo.Record) (*kgo.Record, error) {
	end, err := decodePosition(swap.Record.Position)
	if err != nil {
		return nil, err
	}

	o.pending = o.stretch
	o.pending.Next = end.offset
	switch {
	case len(records) == 0:
	case o.partition >= o.sink.topics.get(o.topic).partitions || o.isAnyElsewhere(records):
		o.pending = stretch{From: end.offset, Next: end.offset}
	case o.pending.Target == "":
		topic, err := o.sink.describeNamed(ctx, o.topic)
		if err != nil {
			return nil, err
		}

		o.pending.Target = topic.id.String()
	}

	o.pendingRecord = swap.Record
	if o.pendingRecord.SinkState, err = json.Marshal(o.pending); err != nil {
		return nil, err
	}

	return o.sink.config.stateNames().Message(swap.Key, swap.Expected, o.pendingRecord)
}

func (o *origin) isAnyElsewhere(records []kgo.Record) bool {
	for k := range records {
		if records[k].Partition != o.partition || records[k].Topic != o.topic {
			return true
		}
	}

	return false
}

// confirm follows a successful commit.
func (o *origin) confirm() {
	if o != nil {
		o.stretch = o.pending
		o.committed.Store(new(o.pendingRecord))
	}
}

// addOrigin replaces headerOrigin among the headers from index from on.
func (w *writer) addOrigin(from int, offset int64) {
	kept := slices.DeleteFunc(w.headers[from:], func(header kgo.RecordHeader) bool { return header.Key == headerOrigin })
	if w.headers = w.headers[:from+len(kept)]; w.origin == nil {
		w.headers = append(w.headers, kgo.RecordHeader{Key: headerOrigin, Value: replayOrigin})
		return
	}

	at := len(w.ids)
	w.ids = strconv.AppendInt(append(w.ids, w.origin.stretch.Prefix...), offset, 10)
	w.headers = append(w.headers, kgo.RecordHeader{Key: headerOrigin, Value: w.ids[at:len(w.ids):len(w.ids)]})
}
