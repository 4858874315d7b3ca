package verify

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/internal/db"
)

// slowSync has a position that moves by 1 each second, in a log that ends at 100.
type slowSync struct {
	db.Session
	began time.Time
}

func (s slowSync) State(context.Context, ...string) (uint64, map[string][]byte, error) {
	return 1, map[string][]byte{"head": fmt.Appendf(nil, `{"position": "%03d"}`, time.Since(s.began)/time.Second)}, nil
}

type shortLog struct{ db.Source }

func (shortLog) Now(context.Context) (db.Position, error)   { return "100", nil }
func (shortLog) HasReached(position, goal db.Position) bool { return position >= goal }

func TestASyncThatIsBehindIsAwaitedOnlyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		waiter := tracker{source: shortLog{}, session: slowSync{began: began}, patience: DefaultPatience, state: SyncCurrent}
		for range 2 {
			if state, err := waiter.catchUp(t.Context()); state != SyncBehind || time.Since(began).Round(time.Second) != time.Minute {
				t.Fatalf("the sync is %s after %s: %v", state, time.Since(began), err)
			}
		}

		<-time.After(time.Minute)
		if state, err := waiter.catchUp(t.Context()); state != SyncCurrent || waiter.lapse != SyncBehind {
			t.Errorf("the sync is %s when it has caught up, and was %s: %v", state, waiter.lapse, err)
		}
	})
}
