package batches

import (
	"errors"
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/flow/breaker"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// SendOne sends message m and adds its answer to replies, which may be nil. Its error has the class data, or
// is connectors.Unavailable or Doubtful. The class inside a Doubtful error applies if the record is to blame.
type SendOne func(m int, replies *message.Batch) error

// Requests applies the rule to an output that sends one request for each message, several at once. It
// remembers doubtful records from run to run, so the sink owns it. It is safe for concurrent use.
type Requests struct {
	*doubts
	window *window
	limit  int
	key    func(batch *message.Batch, m int) []byte
	// skipsDoubt: a refused record goes back to its sender or its dlq, so no doubt has to be decided.
	skipsDoubt bool
	isOneByOne bool // batches have one record
}

// NewRequests returns a rule with up to limit requests in flight. The messages of one key are sent one
// after the other, and with a limit of 1 all are. key is nil if the order doesn't matter.
func NewRequests(site connectors.Site, limit int, key func(batch *message.Batch, m int) []byte) *Requests {
	return &Requests{
		doubts: newDoubts(), window: new(window), limit: limit, key: key, isOneByOne: site.Spec.BatchSize == 1,
		skipsDoubt: site.HasCallers() && site.Spec.OnError == route.OnErrorStop && !site.Spec.HasAnyDLQ(),
	}
}

// ForRun returns the rule for the writes of one run.
func (r *Requests) ForRun(claim connectors.Claim) *Requests {
	rule := *r
	rule.skipsDoubt = r.skipsDoubt || IsRefusalHarmless(claim)

	return &rule
}

// IsRefusalHarmless reports whether a run replays dead letters, which stay in their dlq if they are refused.
// Often all of them fail again, so such a run must not wait for one that passes.
func IsRefusalHarmless(claim connectors.Claim) bool {
	return letter.IsReplay(claim.Partition) && claim.Spec.OnError != route.OnErrorDrop
}

// Write sends messages [i, j), and returns the result for connectors.ReplyWriter. After trouble of the
// service it starts no more requests. While the service is busy, it has fewer in flight.
func (r *Requests) Write(batch *message.Batch, i, j int, replies *message.Batch, send SendOne) error {
	var err error
	if j == i+1 {
		if err = send(i, replies); err == nil {
			r.notePass(batch, i, j)
			return nil
		}
	}

	w := &requestWrite{Requests: r, batch: batch, first: i, replies: replies, send: send, results: make([]error, j-i)}
	w.linkLanes()
	if err != nil {
		w.note(0, err)
	} else {
		w.sendLanes()
	}

	w.resumeLanes()
	r.window.note(r.limit, w.trouble.Load())

	if slices.ContainsFunc(w.results, isDoubtful) {
		w.sendHeld()
		w.decide()
	} else if w.trouble.Load() != nil {
		r.hasPassed.Store(false)
	} else if slices.Contains(w.results, nil) {
		r.notePass(batch, i, j)
	}

	return w.result()
}

func (r *Requests) notePass(batch *message.Batch, i, j int) {
	if !r.hasPassed.Load() { // a store would slow down concurrent calls
		r.hasPassed.Store(true)
	}

	for m := i; m < j && r.hasAny.Load(); m++ {
		r.forget(r.hashContent(batch, m))
	}
}

func (r *Requests) hashContent(batch *message.Batch, m int) uint64 {
	var hash maphash.Hash
	hash.SetSeed(r.seed)
	_, _ = hash.Write(batch.Payload(m))
	if r.key != nil {
		_, _ = hash.Write(r.key(batch, m))
	}

	return hash.Sum64()
}

// requestWrite is the state of one call of Write. Its indexes count from first.
type requestWrite struct {
	*Requests
	batch, replies *message.Batch
	first          int
	send           SendOne
	repliesMu      sync.Mutex

	results []error
	// next has the next message of the same lane, or 0. A lane is sent in order.
	next       []int
	isFollower []bool
	trouble    atomic.Pointer[error] // the first error that no record has caused
}

// errHeld is the result of a message that waits for a doubtful one in its lane.
var errHeld = errors.New("not sent yet")

func isDoubtful(err error) bool {
	if err == nil {
		return false
	}

	refused, ok := errors.AsType[*refusal](err)

	return ok && refused.isDoubtful
}

// linkLanes sets next and isFollower.
func (w *requestWrite) linkLanes() {
	w.next, w.isFollower = make([]int, len(w.results)), make([]bool, len(w.results))
	if len(w.results) < 2 || w.key == nil && w.limit > 1 {
		return
	}

	last := map[uint64]int{} // by the hash of the key
	for k := range w.results {
		var lane uint64
		if w.limit > 1 {
			key := w.key(w.batch, w.first+k)
			if len(key) == 0 {
				continue
			}

			lane = maphash.Bytes(w.seed, key)
		}

		if previous, ok := last[lane]; ok {
			w.next[previous], w.isFollower[k] = k, true
		}

		last[lane] = k
	}
}

func (w *requestWrite) sendLanes() {
	var senders panics.WaitGroup
	var taken atomic.Int64

	for range min(len(w.results), w.window.size(w.limit)) {
		senders.Go(func() {
			own := w.newReplies()
			for k := int(taken.Add(1)) - 1; k < len(w.results); k = int(taken.Add(1)) - 1 {
				if w.isFollower[k] {
					continue
				}

				w.sendLane(k, own)
				w.moveReplies(own)
			}
		})
	}

	senders.Wait()
}

// newReplies returns a batch for the replies of one goroutine, or nil if nobody wants them.
func (w *requestWrite) newReplies() *message.Batch {
	if w.replies == nil {
		return nil
	}

	return message.NewBatch()
}

func (w *requestWrite) moveReplies(own *message.Batch) {
	if own == nil {
		return
	}

	w.repliesMu.Lock()
	defer w.repliesMu.Unlock()

	w.replies.AppendAll(own)
	own.Clear()
}

// resumeLanes finishes the lanes that have stopped for a retry. A lane takes no slot while it waits.
func (w *requestWrite) resumeLanes() {
	var stopped []int
	for k := range w.results {
		if w.retryOf(k) != nil {
			stopped = append(stopped, k)
		}
	}

	if stopped == nil {
		return
	}

	var senders panics.WaitGroup
	slots := make(chan struct{}, w.limit)

	for _, k := range stopped {
		senders.Go(func() {
			own := w.newReplies()
			for w.retryOf(k) != nil {
				k = w.resumeLane(k, slots, own)
			}

			w.moveReplies(own)
		})
	}

	senders.Wait()
}

// resumeLane is sendLane after the pause of message k.
func (w *requestWrite) resumeLane(k int, slots chan struct{}, replies *message.Batch) (last int) {
	if err := w.retryOf(k).Wait(); err != nil {
		w.note(k, err)
	}

	slots <- struct{}{}
	defer func() { <-slots }()

	return w.sendLane(k, replies)
}

// retryOf returns nil unless a circuit breaker gives message k another attempt.
func (w *requestWrite) retryOf(k int) *breaker.Retry {
	retry, _ := errors.AsType[*breaker.Retry](w.results[k])
	return retry
}

// sendLane sends message k and the rest of its lane. It stops at a message that needs a retry.
func (w *requestWrite) sendLane(k int, replies *message.Batch) (last int) {
	w.try(k, replies)
	for ; w.next[k] != 0 && w.retryOf(k) == nil; k = w.next[k] {
		if errors.Is(w.results[k], errHeld) || isDoubtful(w.results[k]) {
			w.results[w.next[k]] = errHeld
		} else {
			w.try(w.next[k], replies)
		}
	}

	return k
}

// try sends a message, unless the service is in trouble.
func (w *requestWrite) try(k int, replies *message.Batch) {
	if trouble := w.trouble.Load(); trouble != nil {
		w.results[k] = *trouble
		return
	}

	if retry := w.retryOf(k); retry != nil {
		w.note(k, retry.Send(replies))
	} else {
		w.note(k, w.send(w.first+k, replies))
	}
}

func (w *requestWrite) note(k int, err error) {
	w.results[k] = err
	if err != nil && !isDoubtful(err) && w.retryOf(k) == nil && connectors.Classify(err) != connectors.ClassData {
		w.trouble.CompareAndSwap(nil, new(err))
	}
}

// sendHeld sends the messages that wait for a doubtful one. That one gets a second try first, so that they
// overtake it only if it keeps failing.
func (w *requestWrite) sendHeld() {
	for k := range w.results {
		if errors.Is(w.results[k], errHeld) {
			w.try(k, w.replies)
		}

		if isDoubtful(w.results[k]) && w.next[k] != 0 && !w.skipsDoubt {
			w.try(k, w.replies)
		}
	}
}

// decide leaves the doubtful records with their own classes if they are to blame. Otherwise all of them wait.
func (w *requestWrite) decide() {
	if w.skipsDoubt {
		return
	}

	isBlamed := w.trouble.Load() == nil && w.blames(w.findSuspects(), slices.Contains(w.results, nil), w.isOneByOne)
	if isBlamed {
		w.confirmRefusals()
	}

	for k, err := range w.results {
		if isDoubtful(err) && (!isBlamed || w.trouble.Load() != nil) {
			w.results[k] = asDoubt(err)
		}
	}
}

// findSuspects returns the doubtful messages. Lanes begin in the order of their first messages, and then
// advance at their own pace. So only its own lane shows what came after any other message.
func (w *requestWrite) findSuspects() (suspects []suspect) {
	passesLater := make([]bool, len(w.results)) // in the same lane
	hasLaterLanePassed := false

	for k, err := range slices.Backward(w.results) {
		if next := w.next[k]; next != 0 {
			passesLater[k] = w.results[next] == nil || passesLater[next]
		}

		switch {
		case err == nil && !w.isFollower[k]:
			hasLaterLanePassed = true
		case isDoubtful(err):
			suspects = append(suspects, suspect{
				content: w.hashContent(w.batch, w.first+k), ordinal: w.batch.Msg(w.first + k).Ordinal,
				isLast: !passesLater[k] && (w.isFollower[k] || !hasLaterLanePassed),
			})
		}
	}

	return suspects
}

// confirmRefusals sends the records again that are about to be refused, since an outage may have ended
// during the write. If one passes now, the rest of its lane has to be written again after it.
func (w *requestWrite) confirmRefusals() {
	for k, err := range w.results {
		if !isDoubtful(err) || connectors.Classify(err) != connectors.ClassData {
			continue
		}

		if w.try(k, w.replies); w.results[k] != nil {
			continue
		}

		for m := w.next[k]; m != 0; m = w.next[m] {
			w.results[m] = connectors.Unavailable(errors.New(err.Error()), 0)
		}
	}
}

// keyOf returns the key of message m for KeepOrder. The pipeline doesn't know all keys, such as a URL.
func (w *requestWrite) keyOf(m int) []byte {
	if key := w.key(w.batch, m); len(key) > 0 {
		return key
	}

	return nil
}

func (w *requestWrite) result() error {
	var failed connectors.RowsError
	for k, err := range w.results {
		if err == nil {
			continue
		}

		switch class := connectors.Classify(err); class {
		case connectors.ClassData, connectors.ClassConnection:
		case connectors.ClassRetryable:
			err = &connectors.Error{Class: class, Err: err}
		default:
			return err // it ends the run
		}

		failed.Add(w.first+k, err)
	}

	if w.key != nil {
		failed.Rows = KeepOrder(failed.Rows, w.first+len(w.results), w.keyOf)
	}

	return failed.AsError()
}
