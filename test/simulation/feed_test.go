package simulation

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/message"
)

// batchBytes is the size of a batch in the budget.
const batchBytes = 1 << 10

// kind says what must happen to a record. It depends only on the record's number, so it
// is the same for each read.
type kind int

const (
	kindAbsent   kind = iota // the source has no record of this number
	kindBad                  // it cannot be read: dropped by the route's rule
	kindFiltered             // a middleware drops it
	kindRefused              // the sink refuses it: dropped by the route's rule
	kindWritten              // it must be in the sink once
)

func kindOf(number int64) kind {
	switch {
	case number%19 == 11:
		return kindAbsent
	case number%23 == 5:
		return kindBad
	case number%7 == 3:
		return kindFiltered
	case number%29 == 8:
		return kindRefused
	}

	return kindWritten
}

// log is one partition of an input, with records numbered from 0.
type log struct {
	mu      sync.Mutex
	first   int64 // earlier records are lost
	end     int64
	settled int64
	grown   chan struct{}
}

func newLog() *log { return &log{grown: make(chan struct{})} }

func (l *log) appendRecords(number int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.end += number
	close(l.grown)
	l.grown = make(chan struct{})
}

func (l *log) bounds() (first, end int64, grown <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.first, l.end, l.grown
}

// feed is the source of a route in one process.
type feed struct {
	p *process
	r *simRoute
}

func (r *simRoute) newFeed(p *process) connectors.Source {
	if r.sleeps {
		return sleepyFeed{&feed{p: p, r: r}}
	}

	return &feed{p: p, r: r}
}

func (f *feed) Partitions(ctx context.Context) ([]connectors.Partition, error) {
	return callFor(f.p.caller(ctx, "source list"), func() (out []connectors.Partition, err error) {
		for i := range f.r.logs {
			out = append(out, connectors.Partition{ID: partitionID(i), PartSource: f.r.name, PartNumber: i})
		}

		return out, nil
	})
}

func (f *feed) Identify(ctx context.Context, partition connectors.Partition, recorded string) (string, error) {
	return callFor(f.p.caller(ctx, "source identify"), func() (string, error) {
		id := f.r.name + "/" + partition.ID
		if recorded != "" && recorded != id {
			return "", fmt.Errorf("recorded for %s: %w", recorded, connectors.ErrGap)
		}

		return id, nil
	})
}

func (f *feed) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	i, err := strconv.Atoi(claim.Partition.ID[1:])
	if err != nil {
		return nil, connectors.Permanent(err, "")
	}

	log := f.r.logs[i]
	at, _ := claim.Record.Position.Number()
	err = f.p.call(ctx, "source open", func() error {
		if first, end, _ := log.bounds(); at < first || at > end {
			return fmt.Errorf("position %d, records [%d, %d): %w", at, first, end, connectors.ErrGap)
		}

		return nil
	})
	if err != nil {
		return nil, err
	}

	opened := &reader{f: f, log: log, claim: claim, at: at, size: int(claim.Epoch), pool: message.NewPool(claim.Budget, batchBytes)}
	f.p.noteRun(opened, true)

	return opened, nil
}

func (f *feed) Check(context.Context) error { return nil }
func (f *feed) Close() error                { return nil }

type reader struct {
	f     *feed
	log   *log
	claim connectors.Claim
	at    int64
	pool  *message.Pool
	size  int
}

func positionOf(number int64) message.Position {
	return message.Position{Sort: message.SortKey(number)}
}

// After implements message.Positioner.
func (r *reader) After(message *message.Message) message.Position { return positionOf(message.Next) }

func (r *reader) Read(ctx context.Context) (*message.Batch, error) {
	r.checkPermitted("reads")
	for {
		_, end, grown := r.log.bounds()
		if r.at < end {
			batch, err := r.readBatch(ctx, end)
			if batch != nil || err != nil {
				return batch, err
			}

			continue
		}

		if r.claim.Spec.ExitOnEmpty || r.f.r.sleeps {
			return nil, connectors.ErrEndOfInput
		}

		select {
		case <-grown:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// readBatch reads until end, or until the batch is full.
func (r *reader) readBatch(ctx context.Context, end int64) (*message.Batch, error) {
	if err := r.f.p.call(ctx, "source read", func() error { return nil }); err != nil {
		return nil, err
	}

	batch, err := r.pool.Get(ctx)
	if err != nil {
		return nil, err
	}

	r.size = (r.size*7 + 3) % r.claim.Spec.BatchSize // batches of changing sizes
	batch.From, batch.Positions = positionOf(r.at), r
	for size := 0; r.at < end && size <= r.size; r.at++ {
		switch kindOf(r.at) {
		case kindAbsent:
			continue
		case kindBad:
			bad := connectors.BadRecord{Ordinal: r.at, Place: fmt.Sprintf("%s[%d]", r.claim.Partition.ID, r.at), Err: errors.New("cannot be read")}
			if err := r.claim.Reject(ctx, bad); err != nil {
				batch.Release()
				return nil, err
			}

			batch.Dropped++
		default:
			batch.Append(strconv.AppendInt(nil, r.at, 10), r.at, r.at+1)
		}

		batch.Read++
		size++
	}

	batch.End = positionOf(r.at)
	return batch, nil
}

func (r *reader) Settle(ctx context.Context, position message.Position) error {
	// A run that stops settles without a gate, as TestARunThatStopsSettlesThroughAClosedGate pins.
	if r.f.p.w.isQuiet.Load() {
		r.checkPermitted("settles")
	}

	number, _ := position.Number()
	return r.f.p.call(ctx, "source settle", func() error {
		r.f.p.w.ledger.checkSettled(r.claim.Key, number)
		r.log.mu.Lock()
		r.log.settled = max(r.log.settled, number)
		r.log.mu.Unlock()
		return nil
	})
}

func (r *reader) checkPermitted(what string) {
	if r.f.r.sink == "table" {
		r.f.p.checkProvenOrAgreed(what)
	} else {
		r.f.p.checkProven(what)
	}
}

func (r *reader) Lag() int64 { return 0 }

func (r *reader) Close() error {
	r.f.p.noteRun(r, false)
	return nil
}

// IdleState implements idle.Reader.
func (r *reader) IdleState() idle.State { return idle.State{} }

// sleepyFeed is like a folder whose files are deleted when they are settled. Its partitions then sleep.
type sleepyFeed struct{ *feed }

// Stamp implements idle.Source.
func (f sleepyFeed) Stamp(partition connectors.Partition) (string, error) {
	log := f.r.logs[partition.PartNumber]
	if _, end, _ := log.bounds(); log.settledAt() < end {
		return strconv.FormatInt(end, 10), nil
	}

	return idle.Gone, nil
}
