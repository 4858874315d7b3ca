package memory

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// maxTopicBytes bounds the records of one partition (invariant 8). A single larger record
// is accepted if the partition is empty.
const maxTopicBytes = 16 << 20

// registry holds the topics of a node. Endpoints of different routes find each other by
// the name of a topic.
type registry struct {
	mu     sync.Mutex
	topics map[string]*topic
	// held counts the bytes in all topics of this registry.
	held      atomic.Int64
	lastSweep time.Time // of removeIdle
}

func newRegistry() *registry { return &registry{topics: map[string]*topic{}} }

var nodeTopics = connectors.Scoped[registry]{New: newRegistry}

// open returns the topic and counts a reference, which close releases. Both endpoints of a
// topic may set its capacity, and the larger one applies. Their number of partitions must
// be equal, since it decides where a key goes.
func (r *registry) open(name string, capacity, partitions int) (*topic, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.topics[name]
	if t == nil {
		t = &topic{name: name, registry: r, seed: maphash.MakeSeed(), logs: make([]*log, partitions)}
		for i := range t.logs {
			t.logs[i] = &log{held: &r.held}
		}

		r.topics[name] = t
	}

	if len(t.logs) != partitions {
		return nil, fmt.Errorf("topic %q has %d partitions in another endpoint, not %d (use the same number)", name, len(t.logs), partitions)
	}

	t.refs++
	for _, log := range t.logs {
		log.grow(capacity)
	}

	return t, nil
}

func (t *topic) close() {
	r := t.registry
	r.mu.Lock()
	defer r.mu.Unlock()
	r.release(t)
}

// release gives back a reference. The caller holds mu.
func (r *registry) release(topic *topic) {
	topic.refs--
	topic.lastUsed = time.Now()
	if topic.refs > 0 {
		return
	}

	for _, log := range topic.logs {
		if !log.empty() {
			return // keep the records for the next reader
		}
	}

	delete(r.topics, topic.name)
}

type topic struct {
	name     string
	registry *registry
	refs     int // guarded by registry.mu
	seed     maphash.Seed
	logs     []*log
	nextTurn atomic.Uint64

	// With subscribe_mode, logs stay empty and each reader has its own.
	modeOnce    sync.Once
	broadcasts  bool
	subscribers sync.Map // of *log

	// Used by streams only, and guarded by registry.mu. An idleTTL of 0 means forever.
	lastUsed time.Time
	idleTTL  time.Duration
}

// setMode sets subscribe_mode, on which all endpoints of the topic must agree.
func (t *topic) setMode(broadcasts bool) error {
	t.modeOnce.Do(func() { t.broadcasts = broadcasts })
	if t.broadcasts != broadcasts {
		return fmt.Errorf("topic %q has subscribe_mode: %t in another endpoint", t.name, t.broadcasts)
	}

	return nil
}

// subscribe returns a log that gets all records from now on.
func (t *topic) subscribe() *log {
	shared := t.logs[0]
	shared.mu.Lock()
	defer shared.mu.Unlock()
	own := &log{capacity: shared.capacity, held: shared.held}
	t.subscribers.Store(own, nil)
	return own
}

// unsubscribe discards a log, and unblocks writers that wait for room in it.
func (t *topic) unsubscribe(own *log) {
	t.subscribers.Delete(own)
	own.mu.Lock()
	defer own.mu.Unlock()
	own.isDiscarded = true
	own.free(own.next)
	own.changed.Notify()
}

// chooseLog returns the log of message i of b: by key, or the next in turn.
func (t *topic) chooseLog(batch *message.Batch, i int, turn uint64) int {
	if len(t.logs) == 1 {
		return 0
	}

	if key := batch.Key(i); key != nil {
		return int(maphash.Bytes(t.seed, key) % uint64(len(t.logs)))
	}

	return int(turn % uint64(len(t.logs)))
}

// log is one ordered partition of a topic. It holds the records [first, next). The reader
// has read those before read, and settled those before settled.
type log struct {
	mu       sync.Mutex
	changed  wait.Signal // a field below has changed
	capacity int64
	chunks   []chunk // oldest first
	bytes    int
	held     *atomic.Int64 // counts the bytes of all topics

	first, settled, read, next int64
	hasReader, isDiscarded     bool
}

// chunk holds the messages of one append. Message i has the number base + i.
type chunk struct {
	base     int64
	batch    *message.Batch
	requests []*request // of the messages, or nil
}

func (c *chunk) end() int64 { return c.base + int64(c.batch.Len()) }

func (l *log) grow(capacity int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if int64(capacity) > l.capacity {
		l.capacity = int64(capacity)
		l.changed.Notify()
	}
}

func (l *log) empty() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.first == l.next
}

// append copies the messages of b that rows lists. It waits while the log is full, and
// calls gate before each step that readers can see. After an error, it returns the rows that have
// not been appended. requests has the request of each row, or is nil.
func (l *log) append(ctx context.Context, batch *message.Batch, rows []int, requests []*request, allowed func() error) (left []int, err error) {
	for len(rows) > 0 {
		if err := allowed(); err != nil {
			return rows, err
		}

		l.mu.Lock()
		if l.isDiscarded {
			l.mu.Unlock()
			break
		}

		room := l.capacity - (l.next - l.read)
		if room <= 0 || l.bytes >= maxTopicBytes {
			changed := l.changed.Changed()
			l.mu.Unlock()
			if err := wait.For(ctx, changed); err != nil {
				return rows, err
			}

			continue
		}

		n := min(int(room), len(rows))
		c := chunk{base: l.next, batch: message.NewBatch()}
		taken := 0
		for taken < n && (taken == 0 || l.bytes+c.batch.Bytes() < maxTopicBytes) {
			c.batch.AppendFrom(batch, rows[taken])
			taken++
		}

		if requests != nil {
			c.requests, requests = requests[:taken], requests[taken:]
		}

		l.chunks = append(l.chunks, c)
		l.next += int64(taken)
		l.bytes += c.batch.Bytes()
		l.held.Add(int64(c.batch.Bytes()))
		l.changed.Notify()
		l.mu.Unlock()
		rows = rows[taken:]
	}

	return nil, nil
}

// readNext fills m with the next message and reports whether there is one. Without keep, it
// removes the message. The caller holds mu.
func (l *log) readNext(m *delivery.Message[tag], keep bool) bool {
	at := sort.Search(len(l.chunks), func(i int) bool { return l.chunks[i].end() > l.read })
	if at == len(l.chunks) {
		return false
	}

	chunk := &l.chunks[at]
	i := int(l.read - chunk.base)
	m.Tag, m.Payload, m.Key, m.Metadata = tag{number: l.read}, chunk.batch.Payload(i), chunk.batch.Key(i), m.Metadata[:0]
	if chunk.requests != nil {
		m.Tag.request = chunk.requests[i]
	}

	for j := range chunk.batch.MetaLen(i) {
		name, value := chunk.batch.MetaAt(i, j)
		m.Metadata = append(m.Metadata, delivery.Pair{Name: string(name), Value: string(value)})
	}

	l.read++
	if !keep {
		l.free(l.read)
	}

	l.changed.Notify()
	return true
}

// free removes the records below number at. The caller holds mu.
func (l *log) free(at int64) {
	l.first = max(l.first, min(at, l.next))
	for len(l.chunks) > 0 && l.chunks[0].end() <= l.first {
		l.bytes -= l.chunks[0].batch.Bytes()
		l.held.Add(-int64(l.chunks[0].batch.Bytes()))
		l.chunks[0] = chunk{}
		l.chunks = l.chunks[1:]
	}
}

// settle removes the records below number at, which are durable in the output.
func (l *log) settle(at int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.settled = max(l.settled, at)
	l.free(at)
	l.changed.Notify()
}

var errTopicShared = errors.New("another route reads this topic (use one topic per route)")

// addReader lets a reader begin at the first record that the log holds. lost counts the
// records that the previous reader took and did not settle.
func (l *log) addReader() (lost int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.hasReader {
		return 0, errTopicShared
	}

	lost = l.first - l.settled
	l.hasReader, l.read, l.settled = true, l.first, l.first
	l.changed.Notify()
	return lost, nil
}

func (l *log) removeReader() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hasReader = false
}
