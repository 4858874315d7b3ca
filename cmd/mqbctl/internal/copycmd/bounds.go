package copycmd

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// endPollInterval is how often a reader at the end of its input looks for new records.
const endPollInterval = 100 * time.Millisecond

// Bounds decide when a copy ends. All sources of the process share them.
type Bounds struct {
	// limit is the maximum number of records; 0 is no limit.
	limit int64
	// wait is how long an input may have no new records; 0 means that drain decides.
	wait time.Duration
	// drain ends the copy at the end of the input.
	drain bool

	mu    sync.Mutex
	left  int64
	spent chan struct{} // closed while left is 0
	taken map[string][]recordSpan
}

// recordSpan describes records that were read and may not be durable yet: count records with
// the ordinals first to last.
type recordSpan struct{ first, last, count int64 }

// NewBounds returns the bounds of --limit, --wait and --drain.
func NewBounds(limit int64, wait time.Duration, drain bool) *Bounds {
	return &Bounds{limit: limit, wait: wait, drain: drain, left: limit, spent: make(chan struct{}), taken: map[string][]recordSpan{}}
}

// WrapSource wraps the constructor of a source. The route always ends at the end of its
// input, but the wrapped source ends there only if the user asked for it.
func (b *Bounds) WrapSource(build connectors.NewSource) connectors.NewSource {
	return func(config any, site connectors.Site) (connectors.Source, error) {
		site.Spec = b.sourceSpec(site.Spec)
		s, err := build(config, site)
		if err != nil {
			return nil, err
		}

		return &boundedSource{Source: s, bounds: b}, nil
	}
}

func (b *Bounds) sourceSpec(spec *route.Spec) *route.Spec {
	below := *spec
	below.ExitOnEmpty = b.drain
	return &below
}

// takeRecords returns how many of n records may be read, and subtracts them from the limit.
func (b *Bounds) takeRecords(n int64) int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.limit == 0 {
		return n
	}

	n = min(n, b.left)
	b.left -= n
	if b.left == 0 && !wait.IsClosed(b.spent) {
		close(b.spent)
	}

	return n
}

func (b *Bounds) limitReached() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.spent
}

func (b *Bounds) addSpan(partition string, s recordSpan) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.limit > 0 {
		b.taken[partition] = append(b.taken[partition], s)
	}
}

// settleSpans forgets records before p. With again, the later ones no longer count towards
// the limit, since a run that starts at p reads them a second time.
func (b *Bounds) settleSpans(partition string, p message.Position, again bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	n, ok := p.Number()
	if !ok && !p.IsZero() {
		return
	}

	var rest []recordSpan
	for _, s := range b.taken[partition] {
		if s.last < n {
			continue
		}

		if s.first < n {
			// The ordinals of a span have no gaps, so their difference is a count.
			s.count, s.first = s.last-n+1, n
		}

		rest = append(rest, s)
	}

	if !again {
		b.taken[partition] = rest
		return
	}

	delete(b.taken, partition)
	spent := b.limit > 0 && b.left == 0
	for _, s := range rest {
		b.left += s.count
	}

	if spent && b.left > 0 {
		b.spent = make(chan struct{})
	}
}

type boundedSource struct {
	connectors.Source
	bounds *Bounds
}

// Unwrap is for connectors.As.
func (s *boundedSource) Unwrap() connectors.Source { return s.Source }

// Open implements connectors.Source.
func (s *boundedSource) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	s.bounds.settleSpans(claim.Partition.ID, claim.Record.Position, true)
	claim.Spec = s.bounds.sourceSpec(claim.Spec)
	// A copy that ends must not wait for new records. So without a stored position, it
	// starts at the beginning of the input.
	claim.Late = true
	r, err := s.Source.Open(ctx, claim)
	if err != nil || s.bounds.limit == 0 && s.bounds.wait == 0 {
		return r, err
	}

	return &BoundedReader{Reader: r, Bounds: s.bounds, partition: claim.Partition.ID, Budget: claim.Budget}, nil
}

// BoundedReader ends a partition at the Bounds of its copy.
type BoundedReader struct {
	connectors.Reader
	Bounds    *Bounds
	partition string
	Budget    *message.Budget // of this run
	// cut is set after the limit has dropped records. Later records must not follow.
	cut bool
}

// Unwrap is for connectors.As.
func (r *BoundedReader) Unwrap() connectors.Reader { return r.Reader }

// Read implements connectors.Reader.
func (r *BoundedReader) Read(ctx context.Context) (*message.Batch, error) {
	if r.cut {
		return nil, connectors.ErrEndOfInput
	}

	spent := r.Bounds.limitReached()
	reading, stop := context.WithCancel(ctx)
	defer stop()
	go func() {
		r.awaitBound(reading, spent)
		stop()
	}()

	for {
		if wait.IsClosed(spent) {
			return nil, connectors.ErrEndOfInput
		}

		b, err := r.Reader.Read(reading)
		switch {
		case err == nil:
			return r.cutBatch(b)
		case ctx.Err() != nil:
			return nil, err
		case reading.Err() != nil:
			return nil, connectors.ErrEndOfInput
		case !errors.Is(err, connectors.ErrEndOfInput), r.Bounds.drain && r.Bounds.wait == 0:
			return nil, err
		}

		_ = wait.Sleep(reading, endPollInterval)
	}
}

// awaitBound returns when the limit is spent, the input is silent, or ctx ends. A reader that waits
// for memory isn't silent: a slow output holds it up.
func (r *BoundedReader) awaitBound(ctx context.Context, spent <-chan struct{}) {
	for {
		var silent <-chan time.Time
		if r.Bounds.wait > 0 {
			silent = time.After(r.Bounds.wait)
		}

		_, before := r.countWaits()
		select {
		case <-silent:
			if begun, _ := r.countWaits(); begun > before {
				continue
			}
		case <-spent:
		case <-ctx.Done():
		}

		return
	}
}

// countWaits counts the waits for memory, with those of a reader that has a limit of its own.
func (r *BoundedReader) countWaits() (begun, ended int64) {
	begun, ended = r.Budget.Waits()
	if limited, ok := connectors.As[connectors.WaitCounter](r.Reader); ok {
		ownBegun, ownEnded := limited.Waits()
		begun, ended = begun+ownBegun, ended+ownEnded
	}

	return begun, ended
}

// cutBatch removes the records of a batch that exceed the limit. The batch then ends at
// the position after its last record.
func (r *BoundedReader) cutBatch(b *message.Batch) (*message.Batch, error) {
	n := int(r.Bounds.takeRecords(int64(b.Len())))
	if n < b.Len() {
		r.cut = true
		b.CutBefore(n)
		if n == 0 {
			b.Release()
			return nil, connectors.ErrEndOfInput
		}
	}

	for i := 0; i < n; {
		s := recordSpan{first: b.Msg(i).Ordinal, last: b.Msg(i).Ordinal, count: 1}
		for i++; i < n && b.Msg(i).Ordinal == s.last+1; i++ {
			s.last++
			s.count++
		}

		r.Bounds.addSpan(r.partition, s)
	}

	return b, nil
}

// Settle implements connectors.Reader.
func (r *BoundedReader) Settle(ctx context.Context, p message.Position) error {
	r.Bounds.settleSpans(r.partition, p, false)
	return r.Reader.Settle(ctx, p)
}

var (
	_ connectors.SourceWrapper = (*boundedSource)(nil)
	_ connectors.ReaderWrapper = (*BoundedReader)(nil)
)
