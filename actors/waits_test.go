package actors

import (
	"context"
	"testing"

	"github.com/mqbridge/mqb/internal/failure/cause"
)

type buggyFinder struct{}

func (buggyFinder) FindLock(context.Context) (cause.Cause, error) { panic("a bug of the driver") }

func TestAPanicInTheLookForALockKeepsWhatIsKnown(t *testing.T) {
	known := cause.Cause{Kind: cause.Locked, Object: "orders"}
	view := &partitionView{node: setup(t, Timing{}).node, waits: waitState{lock: known}}

	view.askForLock(buggyFinder{}, routePart{side: cause.Output})
	if view.waits.lock != known {
		t.Errorf("the lock has become %+v", view.waits.lock)
	}
}
