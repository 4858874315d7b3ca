package gcs

import (
	"context"
	"sync"
	"time"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/rest"
)

// pacer keeps the changes of one name a second apart. Google answers faster ones with 429
// (https://cloud.google.com/storage/quotas#objects). Receipts, manifests and probes are written more than once.
type pacer struct {
	busy sync.Map // by name, a channel that is closed when the name may change again
}

// change waits for the turn of name, and calls write. Other names don't wait.
func (p *pacer) change(ctx context.Context, name string, write func() error) error {
	turn := make(chan struct{})
	for {
		earlier, isBusy := p.busy.LoadOrStore(name, turn)
		if !isBusy {
			break
		}

		select {
		case <-earlier.(chan struct{}):
		case <-ctx.Done():
			return ctx.Err()
		}
	}

	pause := rest.RatePeriod
	err := write()
	if rest.AnswerOf(err).Status != 0 { // a refusal has changed nothing
		pause = 0
	}

	time.AfterFunc(pause, func() {
		p.busy.Delete(name)
		close(turn)
	})
	return err
}
