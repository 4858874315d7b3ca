package wait

import (
	"context"
	"testing"
	"time"
)

func TestADeadlineEndsWithEachOfItsCauses(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		end  func(d *Deadline, cancelParent, cancelLife func())
		want error
	}{
		"stop":   {func(d *Deadline, _, _ func()) { d.Stop() }, context.Canceled},
		"parent": {func(_ *Deadline, cancelParent, _ func()) { cancelParent() }, context.Canceled},
		"life":   {func(_ *Deadline, _, cancelLife func()) { cancelLife() }, context.Canceled},
		"time":   {func(*Deadline, func(), func()) {}, context.DeadlineExceeded},
	} {
		for _, isAwaited := range []bool{false, true} {
			parent, cancelParent := context.WithCancel(t.Context())
			life, cancelLife := context.WithCancel(t.Context())
			length := time.Minute
			if name == "time" {
				length = 10 * time.Millisecond
			}

			d := WithDeadline(parent, life, time.Now().Add(length))
			if isAwaited {
				d.Done()
			}

			child, cancelChild := context.WithCancel(d)
			c.end(d, cancelParent, cancelLife)
			select {
			case <-d.Done():
			case <-time.After(10 * time.Second):
				t.Errorf("%s: not done", name)
			}

			<-child.Done()
			if err := d.Err(); err != c.want || child.Err() != c.want {
				t.Errorf("%s: got %v and %v, want %v", name, err, child.Err(), c.want)
			}

			cancelChild()
			cancelParent()
			cancelLife()
			d.Stop()
		}
	}
}

func TestADeadlineKnowsItsEndBeforeAnybodyWaits(t *testing.T) {
	t.Parallel()
	past := WithDeadline(t.Context(), nil, time.Now())
	stopped := WithDeadline(t.Context(), nil, time.Now().Add(time.Minute))
	if err := stopped.Err(); err != nil {
		t.Errorf("got %v at the beginning", err)
	}

	stopped.Stop()
	if past.Err() != context.DeadlineExceeded || stopped.Err() != context.Canceled {
		t.Errorf("got %v and %v", past.Err(), stopped.Err())
	}
}
