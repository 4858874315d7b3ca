package nats

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// A stream may refuse a message and take the next one, which is already on its way. Where a refusal can be
// foreseen, the next message of the subject waits (countIndependent). Otherwise it is written again after the
// refused one (addFollowers), with an id that the stream doesn't know yet (overtakers).

// countIndependent returns how many messages may be on their way at once.
func countIndependent(messages []outgoing) int {
	var held map[string]bool
	for k := range messages {
		o := &messages[k]
		if held[o.Subject] {
			return k
		}

		if o.holdsBack {
			if held == nil {
				held = map[string]bool{}
			}

			held[o.Subject] = true
		}
	}

	return len(messages)
}

// addFollowers adds the stored messages that have the key of an earlier one which is retried. A subject is
// a key too, if it differs by record or if the stream keeps its latest message.
func (w *streamWriter) addFollowers(rows []connectors.RowError, batch *message.Batch, end int) []connectors.RowError {
	rows = batches.KeepOrder(rows, end, batch.Key)
	rows = batches.KeepOrder(rows, end, func(m int) []byte {
		if o := w.findPending(m); o != nil && (!w.targets.sink.subject.IsFixed() || keepsLatest(o.target.config())) {
			return []byte(o.Subject)
		}

		return nil
	})

	required := w.claim.Spec.RequiredDelivery
	mayRepeat := required != route.EffectivelyOnce && required != route.ExactlyOnce
	overtaken := 0
	for _, row := range rows {
		// Without a refusal, the earlier message may be stored in its place.
		_, isRefusal := errors.AsType[*jetstream.APIError](row.Err)
		isRefusal = isRefusal || errors.Is(row.Err, jetstream.ErrNoStreamResponse)
		if o := w.findPending(row.Index); batches.IsFollower(row) && isRefusal && o.id != "" && !o.isDuplicate {
			overtaken++
			if mayRepeat {
				w.targets.sink.overtakers.add(o.id, o.Header.Get(jetstream.MsgIDHeader))
			}
		}
	}

	if overtaken > 0 && mayRepeat {
		w.claim.Log.Warn("nats: messages overtook a refused one with their key, so they are repeated after it", "messages", overtaken, logging.Surprise)
	} else if overtaken > 0 {
		w.claim.Log.Warn("nats: messages overtook a refused one with their key, and stay before it: required_delivery forbids a repeat", "messages", overtaken, logging.Surprise)
	}

	return rows
}

// findPending returns message m of the batch, or nil if it is a bad record.
func (w *streamWriter) findPending(m int) *outgoing {
	k, ok := slices.BinarySearchFunc(w.pending, m, func(o outgoing, m int) int { return o.index - m })
	if !ok {
		return nil
	}

	return &w.pending[k]
}

// maxOvertakers bounds the memory for messages that are never written again, as after a reset.
const maxOvertakers = 100_000

// overtakers has the next ids of messages that must be stored again. It outlives a run, since the next one
// may do that. It is safe for concurrent use.
type overtakers struct {
	count atomic.Int64 // spares the usual write the lock

	mu      sync.Mutex
	nextIDs map[string]string
}

// add notes a message whose id was sent as sentID.
func (o *overtakers) add(id, sentID string) {
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.nextIDs == nil || len(o.nextIDs) >= maxOvertakers {
		o.nextIDs = map[string]string{}
	}

	o.nextIDs[id] = sentID + "+"
	o.count.Store(int64(len(o.nextIDs)))
}

// nextID returns "" if the message keeps its id.
func (o *overtakers) nextID(id string) string {
	if o.count.Load() == 0 {
		return ""
	}

	o.mu.Lock()
	defer o.mu.Unlock()

	return o.nextIDs[id]
}

func (o *overtakers) noteStored(id string) {
	if o.count.Load() == 0 {
		return
	}

	o.mu.Lock()
	defer o.mu.Unlock()

	delete(o.nextIDs, id)
	o.count.Store(int64(len(o.nextIDs)))
}

// chooseID changes or drops the id of a message that the stream must not take for a repeat.
func (w *streamWriter) chooseID(o *outgoing) {
	next := w.targets.sink.overtakers.nextID(o.id)
	switch {
	case w.copiesIDs() && (next != "" || w.ids[o.id]):
		w.dropID(&o.Msg)
	case w.copiesIDs():
		w.ids[o.id] = true
	case next != "":
		o.Header.Set(jetstream.MsgIDHeader, next)
	}
}

// resendMistaken writes messages without their ids if the stream has dropped them as repeats of other
// messages. An id that came with a message need not be unique in this stream. The later messages of the subject
// follow again.
func (w *streamWriter) resendMistaken(ctx context.Context, window []outgoing) {
	var trouble error
	subjects := map[string]bool{}
	for k := range window {
		o := &window[k]
		switch {
		case o.err != nil || !o.isDuplicate && !subjects[o.Subject]:
		case trouble != nil:
			o.err = trouble
		case subjects[o.Subject] || !o.isStored(ctx):
			subjects[o.Subject] = true
			w.dropID(&o.Msg)
			w.publish(ctx, window[k:k+1])
			trouble = findTrouble(window[k : k+1])
		}
	}
}

// isStored reports whether a duplicate is equal to the message that has its id.
func (o *outgoing) isStored(ctx context.Context) bool {
	stored, err := o.target.stream.GetMsg(ctx, o.sequence)
	if err != nil || stored.Subject != o.Subject || !bytes.Equal(stored.Data, o.Data) {
		return false
	}

	// A direct get adds headers of its own.
	maps.DeleteFunc(stored.Header, func(name string, _ []string) bool { return dataHeaders[name] && o.Header[name] == nil })
	return maps.EqualFunc(stored.Header, o.Header, slices.Equal)
}
