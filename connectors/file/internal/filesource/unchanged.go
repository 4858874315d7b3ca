package filesource

import (
	"cmp"
	"context"
	"errors"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

const waitsForUpload = "the file is read once it has stopped changing (unchanged_for)"

// unchangedReader reads a file that stays in its folder, but only while it hasn't changed for unchanged_for. It
// measures that time itself, since the times of a file come from another clock (invariant 7).
type unchangedReader struct {
	source *Source
	claim  connectors.Claim
	name   string

	stamp     string
	readyAt   time.Time // when stamp is old enough
	isWaiting bool

	mu       sync.Mutex        // only Read changes inner, but others use it
	inner    connectors.Reader // nil until the first wait is over
	isClosed bool
	life     wait.Lifetime
}

func (s *Source) openWhenUnchanged(claim connectors.Claim) (connectors.Reader, error) {
	name, err := s.FilePath(claim.Partition)
	return &unchangedReader{source: s, claim: claim, name: name, life: wait.NewLifetime()}, err
}

// Read implements connectors.Reader.
func (r *unchangedReader) Read(ctx context.Context) (*message.Batch, error) {
	for {
		left, err := r.timeLeft(ctx)
		if err != nil {
			return nil, err
		}

		if r.isWaiting = left > 0; !r.isWaiting {
			break
		}

		if !cmp.Or(r.claim.Spec, r.source.Spec).ExitOnEmpty {
			return nil, connectors.ErrEndOfInput
		}

		waiting, cancel := r.life.Limit(ctx)
		err = wait.Sleep(waiting, left)
		if cancel(); err != nil {
			return nil, err
		}
	}

	if r.inner == nil {
		if r.stamp == idle.Gone && r.claim.Record.Position.IsZero() {
			return nil, connectors.ErrEndOfInput // the upload was given up, or renamed
		}

		if err := r.open(ctx); err != nil {
			return nil, err
		}
	}

	return r.inner.Read(ctx)
}

// timeLeft returns how much longer the file has to stay as it is.
func (r *unchangedReader) timeLeft(ctx context.Context) (time.Duration, error) {
	stamp, err := r.readStamp(ctx)
	if err != nil || stamp == idle.Gone {
		r.stamp = stamp
		return 0, err
	}

	if stamp != r.stamp {
		r.stamp, r.readyAt = stamp, r.source.Now().Add(r.source.Config.UnchangedFor)
	}

	return r.readyAt.Sub(r.source.Now()), nil
}

// readStamp returns the stamp of the file. Joined files wait together, before the first one is read.
func (r *unchangedReader) readStamp(ctx context.Context) (string, error) {
	if !IsJoined(r.claim.Partition) {
		return stampFile(r.name)
	}

	if r.inner != nil {
		return r.stamp, nil
	}

	files, err := r.source.listJoined(ctx)
	var stamps strings.Builder
	for _, file := range files {
		stamp, _ := stampFile(file.path) // opening it reports the error
		stamps.WriteString(stamp)
	}

	return stamps.String(), err
}

func (r *unchangedReader) open(ctx context.Context) error {
	inner, err := r.source.openNow(ctx, r.claim)
	if err != nil {
		return err
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isClosed {
		return errors.Join(os.ErrClosed, inner.Close())
	}

	r.inner = inner
	return nil
}

// Unwrap is for connectors.As.
func (r *unchangedReader) Unwrap() connectors.Reader {
	r.mu.Lock()
	defer r.mu.Unlock()
	return cmp.Or(r.inner, connectors.Reader(DeletedFile{}))
}

// IdleState implements idle.Reader.
func (r *unchangedReader) IdleState() idle.State {
	if r.isWaiting {
		return idle.State{IsBusy: true, Waits: waitsForUpload}
	}

	if inner, ok := connectors.As[idle.Reader](r.Unwrap()); ok {
		return inner.IdleState()
	}

	return idle.State{IsBusy: true}
}

// Settle implements connectors.Reader.
func (r *unchangedReader) Settle(ctx context.Context, position message.Position) error {
	return r.Unwrap().Settle(ctx, position)
}

// Lag implements connectors.Reader.
func (r *unchangedReader) Lag() int64 { return r.Unwrap().Lag() }

// Close implements connectors.Reader.
func (r *unchangedReader) Close() error {
	r.life.End()
	r.mu.Lock()
	r.isClosed = true
	r.mu.Unlock()

	return r.Unwrap().Close()
}
