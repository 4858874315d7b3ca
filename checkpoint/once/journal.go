package once

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
)

const (
	// An effect that is cancelled halfway is in doubt. So a hand-off waits for the effect and for the
	// writes around it. Together they stay below the 12 s after which an owner loses its partition.
	effectGrace = 5 * time.Second
	writeGrace  = 3 * time.Second

	pollInterval   = 50 * time.Millisecond
	maxReasonBytes = 300
)

// ErrSkipped is the result of a key whose doubtful effect was skipped.
var ErrSkipped = errors.New("its effect was in doubt, and was skipped")

// ErrRefused matches the stored error of an effect that was refused.
var ErrRefused = errors.New("refused before")

// ErrNoResult means that the effect happened, but its result was too large to keep.
var ErrNoResult = errors.New("the effect happened, but its result is not stored")

// DoubtError means that nobody knows whether an effect happened.
type DoubtError struct {
	Entry Entry
	// Err is the error of the effect, if it failed in this call.
	Err error
}

func (e *DoubtError) Error() string {
	return "the effect may or may not have happened: " + e.Entry.Cause()
}

// Cause says why an entry is in doubt.
func (e Entry) Cause() string {
	if e.Reason != "" {
		return e.Reason
	}

	return fmt.Sprintf("node %s started it at %s and stored no result", e.Node, e.Time.Format(time.RFC3339))
}

// Failure is the error of an effect that certainly didn't happen.
type Failure struct {
	Err error
	// IsFinal means that a repeat gets ErrRefused. Otherwise it runs the effect again.
	IsFinal bool
}

func (f *Failure) Error() string { return f.Err.Error() }
func (f *Failure) Unwrap() error { return f.Err }

// Call is one request for an effect.
type Call struct {
	Key string
	// Position is the sort key of the position after the record. The key is kept until that is durable.
	Position string
	Effect   func(ctx context.Context) ([]byte, error)
	// Resolve decides about an effect in doubt: it is Done with a result, Skipped, or Started
	// again. Without Resolve, the call returns a *DoubtError.
	Resolve func(ctx context.Context) (State, []byte, error)
}

// Journal runs the effects of one run. It is safe for concurrent use. The caller sets all exported fields.
type Journal struct {
	Store
	Node, Partition string
	Epoch           uint64
	// Fence holds while the run owns its partition.
	Fence lease.Compare
	Gate  func() error
	Log   *slog.Logger

	mu      sync.Mutex
	calls   uint64
	running map[uint64]bool // by Entry.Call
	// latest is the highest position of a call, and settled the stored mark.
	latest, settled string
}

// Do returns the result of a key. It runs the effect unless that has happened before.
func (j *Journal) Do(ctx context.Context, call Call) ([]byte, error) {
	started := j.begin(call.Position)
	defer j.end(started.Call)

	// Most keys are new, so the first attempt expects no entry.
	var stored Entry
	var revision int64
	for ctx.Err() == nil {
		next, err := j.decide(ctx, call, stored, revision, started)
		if err != nil {
			return nil, err
		}

		if next.State != "" {
			if revision, err = j.replace(ctx, call.Key, revision, next); err != nil {
				return nil, err
			}

			if revision > 0 && next.State == Started {
				return j.runEffect(ctx, call, started, revision)
			}
		}

		if stored, revision, err = j.load(ctx, call.Key); err != nil {
			return nil, err
		}

		if revision > 0 && !stored.isOpen() {
			return stored.outcome()
		}
	}

	return nil, ctx.Err()
}

func (j *Journal) begin(position string) Entry {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.running == nil {
		j.running = map[uint64]bool{}
	}

	j.calls++
	j.running[j.calls], j.latest = true, max(j.latest, position)

	return Entry{
		V: entryVersion, State: Started, Lineage: j.Lineage, Partition: j.Partition, Epoch: j.Epoch, Call: j.calls,
		Position: position, Node: j.Node, Time: time.Now().UTC().Truncate(time.Second),
	}
}

func (j *Journal) end(call uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	delete(j.running, call)
}

func (e Entry) outcome() ([]byte, error) {
	switch {
	case e.State == Skipped:
		return nil, ErrSkipped
	case e.State == Refused:
		return nil, fmt.Errorf("%w: %s", ErrRefused, e.Reason)
	case e.Reason != "":
		return nil, fmt.Errorf("%w: %s", ErrNoResult, e.Reason)
	}

	return e.Result, nil
}

// decide returns the entry that replaces an open one. If another call is running the effect, it waits
// a moment and returns the zero entry.
func (j *Journal) decide(ctx context.Context, call Call, stored Entry, revision int64, started Entry) (Entry, error) {
	if revision == 0 {
		return started, nil
	}

	if isRunning, err := j.isRunning(ctx, stored); err != nil || isRunning {
		return Entry{}, errors.Join(err, wait.Sleep(ctx, pollInterval))
	}

	// The effect may have finished between the two reads.
	if _, now, err := j.load(ctx, call.Key); err != nil || now != revision {
		return Entry{}, err
	}

	if call.Resolve == nil {
		return Entry{}, &DoubtError{Entry: stored}
	}

	state, result, err := call.Resolve(ctx)
	if err != nil {
		return Entry{}, err
	}

	j.Log.Warn("effect in doubt", "key", call.Key, "cause", stored.Cause(), "now", string(state))
	return started.finished(state, result), nil
}

func (j *Journal) isRunning(ctx context.Context, entry Entry) (bool, error) {
	if entry.State != Started {
		return false, nil
	}

	if entry.Lineage != j.Lineage || entry.Partition != j.Partition || entry.Epoch != j.Epoch {
		return j.isOwned(ctx, entry)
	}

	j.mu.Lock()
	defer j.mu.Unlock()
	return j.running[entry.Call], nil
}

func (e Entry) finished(state State, result []byte) Entry {
	e.State = state
	if len(result) > MaxResultBytes {
		e.Reason = fmt.Sprintf("it has %d bytes, and the limit is %d", len(result), MaxResultBytes)
	} else if state == Done {
		e.Result = result
	}

	return e
}

// replace stores an entry under the run's fence, and returns its revision. That is 0 if the key had
// another revision than expected.
func (j *Journal) replace(ctx context.Context, key string, expected int64, next Entry) (int64, error) {
	hook.At("once.before-start")
	if err := j.Gate(); err != nil {
		return 0, err
	}

	ctx, cancel := withGrace(ctx, writeGrace)
	defer cancel()

	revision, err := j.write(ctx, key, expected, lease.Encode(next), j.Fence)
	if err != nil || revision > 0 {
		return revision, err
	}

	owner, _, err := j.Coordinator.Get(ctx, j.Fence.Key)
	if err == nil && (owner == nil || !bytes.Equal(owner.Value, j.Fence.Value)) {
		err = fmt.Errorf("%w: epoch %d no longer owns the partition", checkpoint.ErrFenced, j.Epoch)
	}

	return 0, err
}

// write replaces the expected revision of a key, or deletes it if value is nil. It returns the new
// revision, or 0 if a comparison failed. It retries until ctx ends.
func (j *Journal) write(ctx context.Context, key string, expected int64, value []byte, compares ...lease.Compare) (int64, error) {
	key = j.entryKey(key)
	op := lease.Put(key, value)
	if value == nil {
		op = lease.Delete(key)
	}

	compares = append(compares, lease.ModRevisionIs(key, expected))
	for isRepeat := false; ; isRepeat = true {
		result, err := j.Coordinator.Txn(ctx, compares, []lease.Op{op})
		switch {
		case err == nil && result.Succeeded:
			return result.Revision, nil
		case err == nil && !isRepeat:
			return 0, nil
		case err == nil:
			// An earlier attempt may have succeeded without a reply. No other call writes the same value.
			var stored *lease.KV
			if stored, _, err = j.Coordinator.Get(ctx, key); err == nil {
				if stored == nil || !bytes.Equal(stored.Value, value) {
					return 0, nil
				}

				return stored.ModRevision, nil
			}
		}

		if !errors.Is(err, lease.ErrUnavailable) || wait.Sleep(ctx, pollInterval) != nil {
			return 0, err
		}
	}
}

// runEffect runs an effect that is stored as started, and stores what became of it.
func (j *Journal) runEffect(ctx context.Context, call Call, entry Entry, revision int64) ([]byte, error) {
	hook.At("once.started")
	if err := errors.Join(j.Gate(), ctx.Err()); err != nil {
		_ = j.finish(ctx, call.Key, revision, nil)
		return nil, err
	}

	hook.At("once.before-effect")
	running, cancel := withGrace(ctx, effectGrace)
	defer cancel()
	if call.Resolve != nil {
		defer context.AfterFunc(ctx, func() { j.cancelBehindGate(running, cancel) })()
	}

	result, err := call.Effect(running)
	hook.At("once.after-effect")

	if err != nil {
		return nil, j.storeError(ctx, call.Key, entry, revision, err)
	}

	entry = entry.finished(Done, result)
	if err := j.finish(ctx, call.Key, revision, lease.Encode(entry)); err != nil {
		j.Log.Warn("effect happened, but its result was not stored", "key", call.Key, "error", err)
		return nil, err
	}

	hook.At("once.stored")
	j.trimSometimes(ctx, call.Key)
	return entry.outcome()
}

// cancelBehindGate ends the grace of an effect once the gate is closed. The next owner may then decide
// by itself to repeat it. Without that risk, finishing the effect saves a person's work.
func (j *Journal) cancelBehindGate(running context.Context, cancel context.CancelFunc) {
	for range wait.Poll(running, pollInterval) {
		if j.Gate() != nil {
			cancel()
		}
	}
}

// storeError stores what the error of an effect means, and returns the error for the caller.
func (j *Journal) storeError(ctx context.Context, key string, entry Entry, revision int64, cause error) error {
	entry.Reason = cause.Error()
	entry.Reason = strings.ToValidUTF8(entry.Reason[:min(len(entry.Reason), maxReasonBytes)], "")

	failure, isFailure := errors.AsType[*Failure](cause)
	if !isFailure {
		entry.State = Doubtful
		_ = j.finish(ctx, key, revision, lease.Encode(entry)) // a started entry is in doubt, too
		return &DoubtError{Entry: entry, Err: cause}
	}

	var value []byte
	if failure.IsFinal {
		entry.State = Refused
		value = lease.Encode(entry)
	}

	if err := j.finish(ctx, key, revision, value); err != nil {
		return err
	}

	j.trimSometimes(ctx, key)
	return failure.Err
}

var errDecidedElsewhere = errors.New("another owner or an operator has decided about the effect meanwhile")

// finish replaces the entry that this call has started. It needs no fence: an old owner that wakes up
// knows best what became of its effect, and so ends the doubt.
func (j *Journal) finish(ctx context.Context, key string, revision int64, value []byte) error {
	ctx, cancel := withGrace(ctx, writeGrace)
	defer cancel()

	revision, err := j.write(ctx, key, revision, value)
	if err == nil && revision == 0 && value != nil {
		return errDecidedElsewhere
	}

	return err
}

// withGrace returns a context that ends some time after its parent.
func withGrace(parent context.Context, grace time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(parent))
	stop := context.AfterFunc(parent, func() {
		_ = wait.Sleep(ctx, grace)
		cancel()
	})

	return ctx, func() {
		stop()
		cancel()
	}
}
