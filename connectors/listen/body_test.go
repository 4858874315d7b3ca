package listen

import (
	"errors"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/message"
)

func TestABodyArrivesBesideARouteThatHasFilledTheBudget(t *testing.T) {
	t.Parallel()
	budget := message.NewBudget(16 << 20)
	for ok := true; ok; {
		_, ok = budget.For("route stuck").TryAcquire(64 << 10)
	}

	bodies := BodyReader{Budget: budget.For("webhook"), Limit: 64 << 20}
	for size, want := range map[int]error{100 << 10: nil, 5 << 20: nil, 17 << 20: ErrBusy} {
		var lease message.Lease
		body, err := bodies.Read(nil, strings.NewReader(strings.Repeat("x", size)), &lease)
		if !errors.Is(err, want) || err == nil && (len(body) != size || lease.Bytes() < int64(size)) {
			t.Errorf("%d bytes: got %d for a lease of %d, %v", size, len(body), lease.Bytes(), err)
		}

		lease.Release()
	}
}
