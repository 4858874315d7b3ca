package kafka

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	dial "github.com/mqbridge/mqb/internal/dial/kafka"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

const (
	// fetchWait is how long a broker waits for records before it answers a long poll.
	fetchWait = 500 * time.Millisecond
	// shortPoll is how often a partition at its end is fetched until a long poll includes it.
	shortPoll = 10 * time.Millisecond
	// restPerPartition is the pause after a long poll that found records. A broker reads all partitions of a
	// poll, so each record would cost it that work again.
	restPerPartition = 20 * time.Microsecond

	// quickBytes bounds the response for partitions that are behind. Their readers have acquired its memory.
	quickBytes = 3 << 20
	// These bound the response for partitions at their end, which has no memory from the budget until it arrives.
	pollBytesEach, maxPollBytes = 64 << 10, 1 << 20
	// maxPinned is how many times its own size a reader's part of a response may keep alive. A smaller part is copied.
	maxPinned = 4
	// partitionHeaderBytes is about what a response has for a partition without records.
	partitionHeaderBytes = 40
)

// ask is the wish of one reader for the records at an offset. It gets one answer, so a run never sees what was
// fetched for another one.
type ask struct {
	fetchKey
	wanted  fetchWish
	isAtEnd bool
	budget  *message.Budget
	answers chan answer // has one slot

	// Guarded by the lanes.
	isPolled, isDone bool
}

// topicRef names a topic in a request. Newer versions of a request send only the id, and older ones only the name.
type topicRef struct {
	name string
	id   [16]byte
}

type fetchKey struct {
	topic     topicRef
	partition int32
}

// fetchWish is what a fetch says about one partition.
type fetchWish struct {
	offset                int64
	leaderEpoch, maxBytes int32
}

// answer is the result of an ask.
type answer struct {
	kmsg.FetchResponseTopicPartition
	err    error
	lease  message.Lease // covers the records of a partition that was at its end
	isCopy bool          // RecordBatches may be recycled
}

// lanes fetches partitions from one broker, for all readers of a route. It has two connections, since
// nothing interrupts a long poll: partitions at their end wait in one, and the other one never waits.
//
// The library's consumer isn't used here. It fetches and unpacks whether or not a reader has room, and drops the
// fetches of all partitions when one is removed.
type lanes struct {
	source *source
	key    laneKey
	life   wait.Lifetime

	quickClient, pollClient *kgo.Client
	wakeQuick, wakePoll     chan struct{}
	readers                 int // guarded by the source

	mu            sync.Mutex
	behind, atEnd []*ask // in the order of their arrival
	isPolling     bool
	bug           error // of a panic
}

type laneKey struct {
	address string
	hasIDs  bool // the topics have
}

// joinLanes returns the lanes to a broker. The caller must leave them.
func (s *source) joinLanes(key laneKey) (*lanes, error) {
	s.lanesMu.Lock()
	defer s.lanesMu.Unlock()

	if s.lanes[key] == nil {
		opened, err := s.openLanes(key)
		if err != nil {
			return nil, err
		}

		s.lanes[key] = opened
	}

	s.lanes[key].readers++
	return s.lanes[key], nil
}

func (s *source) openLanes(key laneKey) (l *lanes, err error) {
	// With the broker as their only seed, the clients need no metadata, and no connection for it.
	options := []kgo.Opt{kgo.SeedBrokers(key.address), kgo.MaxDecompressBatchBytes(unpackLimit(s.spec.MaxRecordBytes)), kgo.WithPools(scratchPool{})}
	if !key.hasIDs {
		const lastWithNames = 12 // later versions name topics by their ids

		versions := kversion.Stable()
		versions.SetMaxKeyVersion(kmsg.Fetch.Int16(), lastWithNames)
		options = append(options, kgo.MaxVersions(versions))
	}

	l = &lanes{source: s, key: key, wakeQuick: make(chan struct{}, 1), wakePoll: make(chan struct{}, 1)}
	if l.quickClient, err = dial.Client(s.settings.dial, options...); err != nil {
		return nil, err
	}

	if l.pollClient, err = dial.Client(s.settings.dial, options...); err != nil {
		l.quickClient.Close()
		return nil, err
	}

	l.life = wait.NewLifetime()
	for _, loop := range []func(){l.fetchQuickly, l.pollEnds, l.watchLeaders} {
		go func() {
			defer panics.Recover(l.fail)

			loop()
		}()
	}

	return l, nil
}

// fail ends the lanes after a panic. Each of their readers gets the error, and later ones get new lanes.
func (l *lanes) fail(bug error) {
	l.source.lanesMu.Lock()
	l.closeLocked()
	l.source.lanesMu.Unlock()

	l.mu.Lock()
	l.bug = bug
	l.mu.Unlock()

	for _, a := range l.openAsks() {
		l.deliver(a, answer{err: bug})
	}
}

// openAsks returns the asks that have no answer yet.
func (l *lanes) openAsks() []*ask {
	l.mu.Lock()
	defer l.mu.Unlock()

	return slices.DeleteFunc(slices.Concat(l.behind, l.atEnd), isDone)
}

func (s *source) countReaders() (readers int) {
	s.lanesMu.Lock()
	defer s.lanesMu.Unlock()

	for _, l := range s.lanes {
		readers += l.readers
	}

	return readers
}

// leave closes the lanes after their last reader.
func (l *lanes) leave() {
	l.source.lanesMu.Lock()
	defer l.source.lanesMu.Unlock()

	if l.readers--; l.readers == 0 {
		l.closeLocked()
	}
}

func (l *lanes) closeLocked() {
	if l.source.lanes[l.key] == l {
		delete(l.source.lanes, l.key)
	}

	l.life.End()
}

func (l *lanes) add(a *ask) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.bug != nil {
		a.isDone = true
		a.answers <- answer{err: l.bug}
		return
	}

	if a.isAtEnd {
		l.atEnd = append(l.atEnd, a)
		wait.Wake(l.wakePoll)
	} else {
		l.behind = append(l.behind, a)
	}

	if !a.isAtEnd || l.isPolling {
		wait.Wake(l.wakeQuick)
	}
}

// withdraw ends an ask, and frees its answer if it has one.
func (l *lanes) withdraw(a *ask) {
	l.mu.Lock()
	defer l.mu.Unlock()

	a.isDone = true
	select {
	case unread := <-a.answers:
		unread.lease.Release()
	default:
	}
}

// fetchQuickly fetches the partitions that are behind, and those that came too late for the current long poll.
func (l *lanes) fetchQuickly() {
	defer l.quickClient.Close()

	var lateDue time.Time
	for l.life.Err() == nil {
		takesLate := !time.Now().Before(lateDue)
		asks, maxBytes, hasLate := l.chooseQuick(takesLate)
		if takesLate && hasLate {
			lateDue = time.Now().Add(shortPoll)
		}

		if len(asks) > 0 {
			if l.fetch(l.quickClient, asks, 0, maxBytes, &fetchSession{}) == 0 && !asks[0].isAtEnd {
				_ = wait.Sleep(l.life, shortPoll)
			}

			continue
		}

		var due <-chan time.Time
		if hasLate {
			due = time.After(time.Until(lateDue))
		}

		select {
		case <-l.wakeQuick:
		case <-due:
		case <-l.life.Done():
		}
	}
}

// chooseQuick keeps the order of arrival. A broker exceeds the limits only for the first partition that has records,
// so one with a large batch gets it when its turn comes.
func (l *lanes) chooseQuick(takesLate bool) (asks []*ask, maxBytes int32, hasLate bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.behind = slices.DeleteFunc(l.behind, isDone)
	for _, a := range l.behind {
		if maxBytes >= quickBytes {
			break
		}

		asks, maxBytes = append(asks, a), maxBytes+a.wanted.maxBytes
	}

	for _, a := range l.atEnd {
		if l.isPolling && !a.isPolled && !a.isDone {
			if hasLate = true; takesLate {
				asks = append(asks, a)
			}
		}
	}

	return onePerPartition(asks), max(maxBytes, pollBytes(asks)), hasLate
}

func pollBytes(asks []*ask) int32 { return int32(min(len(asks)*pollBytesEach, maxPollBytes)) }

func isDone(a *ask) bool { return a.isDone }

// onePerPartition leaves out the later ask of a partition, since a request can't name it twice.
func onePerPartition(asks []*ask) []*ask {
	seen := make(map[topicPartition]bool, len(asks))
	return slices.DeleteFunc(asks, func(a *ask) bool {
		key := topicPartition{a.topic.name, a.partition}
		isRepeat := seen[key]
		seen[key] = true
		return isRepeat
	})
}

// pollEnds waits for new records in all partitions that are at their end.
func (l *lanes) pollEnds() {
	defer l.pollClient.Close()

	session := fetchSession{isWanted: true}
	for l.life.Err() == nil {
		asks := l.beginPoll()
		if len(asks) == 0 {
			_ = wait.For(l.life, l.wakePoll)
			continue
		}

		began := time.Now()
		answered := l.fetch(l.pollClient, asks, fetchWait, pollBytes(asks), &session)
		l.endPoll(asks)

		switch {
		case answered == 0:
			_ = wait.Sleep(l.life, shortPoll-time.Since(began))
		case len(asks) > 1: // the readers that were answered ask again meanwhile
			_ = wait.Sleep(l.life, max(time.Duration(len(asks))*restPerPartition, time.Millisecond/2))
		}
	}
}

func (l *lanes) beginPoll() []*ask {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.atEnd = slices.DeleteFunc(l.atEnd, isDone)
	asks := onePerPartition(slices.Clone(l.atEnd))
	for _, a := range asks {
		a.isPolled = true
	}

	l.isPolling = len(asks) > 0
	return asks
}

func (l *lanes) endPoll(asks []*ask) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.isPolling = false
	for _, a := range asks {
		a.isPolled = false
	}
}

// fetch sends one request, and returns how many asks it has answered. It never waits for a reader.
func (l *lanes) fetch(client *kgo.Client, asks []*ask, maxWait time.Duration, maxBytes int32, session *fetchSession) (answered int) {
	request := session.newRequest(asks)
	request.MaxWaitMillis, request.MinBytes, request.MaxBytes = int32(maxWait.Milliseconds()), 1, maxBytes
	if l.source.readsCommitted() {
		request.IsolationLevel = 1
	}

	response, err := sendFetch(l.life, client, request)
	if session.update(response, err) {
		return 0
	}

	if l.life.Err() != nil {
		return 0 // the readers have left, or get the error of a panic
	}

	if err != nil {
		for _, a := range asks {
			l.deliver(a, answer{err: err})
		}

		return len(asks)
	}

	return l.deliverAll(asks, response)
}

func sendFetch(ctx context.Context, client *kgo.Client, request *kmsg.FetchRequest) (*kmsg.FetchResponse, error) {
	response, err := request.RequestWith(ctx, client.SeedBrokers()[0])
	if err != nil {
		return nil, err
	}

	return response, kerr.ErrorForCode(response.ErrorCode)
}

func (l *lanes) deliverAll(asks []*ask, response *kmsg.FetchResponse) (answered int) {
	found, total := map[fetchKey]*kmsg.FetchResponseTopicPartition{}, 0
	for _, topic := range response.Topics {
		for i := range topic.Partitions {
			found[fetchKey{topicRef{topic.Topic, topic.TopicID}, topic.Partitions[i].Partition}] = &topic.Partitions[i]
			total += len(topic.Partitions[i].RecordBatches) + partitionHeaderBytes
		}
	}

	for _, a := range asks {
		byID, byName := fetchKey{topicRef{id: a.topic.id}, a.partition}, fetchKey{topicRef{name: a.topic.name}, a.partition}
		if got := cmp.Or(found[byID], found[byName]); got != nil && l.isNews(a, got) {
			l.deliver(a, newAnswer(a, got, len(got.RecordBatches) < total/maxPinned))
			answered++
		}
	}

	return answered
}

// isNews reports whether a result has records or an error, or shows that the reader is wrong about being at the end.
func (l *lanes) isNews(a *ask, got *kmsg.FetchResponseTopicPartition) bool {
	return got.ErrorCode != 0 || len(got.RecordBatches) > 0 || a.isAtEnd != (a.wanted.offset >= l.source.readableEnd(got))
}

// newAnswer copies the records out of a much larger response, all of which a slow reader would keep alive. If there is no
// memory for records that a poll has found, the reader learns only that it is behind.
func newAnswer(a *ask, got *kmsg.FetchResponseTopicPartition, isSmallPart bool) answer {
	result := answer{FetchResponseTopicPartition: *got}
	hasRoom := len(got.RecordBatches) > 0
	if hasRoom && a.isAtEnd {
		result.lease, hasRoom = a.budget.TryAcquire(int64(len(got.RecordBatches)))
	}

	switch {
	case !hasRoom:
		result.RecordBatches = nil
	case isSmallPart:
		result.RecordBatches, result.isCopy = append(message.Grow[byte](a.budget, nil, len(got.RecordBatches)), got.RecordBatches...), true
	}

	return result
}

func (l *lanes) deliver(a *ask, result answer) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if a.isDone { // it was withdrawn, or the other lane was faster
		result.lease.Release()
		return
	}

	a.isDone = true
	a.answers <- result
}

func (s *source) readsCommitted() bool { return s.settings.isolation == kgo.ReadCommitted() }

// readableEnd returns the offset up to which a partition can be read.
func (s *source) readableEnd(got *kmsg.FetchResponseTopicPartition) int64 {
	if s.readsCommitted() && got.LastStableOffset >= 0 {
		return got.LastStableOffset
	}

	return got.HighWatermark
}
