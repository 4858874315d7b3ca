package breaker

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"
)

// MaxDown is how many receivers a DownSet remembers. It then forgets one at random, which gets all attempts again.
const MaxDown = 10_000

// outage is what is known of a receiver that is down. It never changes.
type outage struct {
	until   time.Time
	refusal error
}

// DownSet has the receivers that are down. The zero value is empty. It is safe for concurrent use.
type DownSet struct {
	count atomic.Int64

	mu      sync.RWMutex
	outages map[xxh3.Uint128]*outage // by hash, since a record can make a receiver of any size
}

var scratches = sync.Pool{New: func() any { return new([]byte) }}

func (s *DownSet) isEmpty() bool { return s.count.Load() == 0 }

// find returns nil for a receiver that is up.
func (s *DownSet) find(receiver []byte) *outage {
	s.mu.RLock()
	defer s.mu.RUnlock()

	return s.outages[xxh3.Hash128(receiver)]
}

// put reports whether the receiver was up, or was due for a probe.
func (s *DownSet) put(receiver []byte, down *outage) (isNews bool, count int) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.outages == nil {
		s.outages = map[xxh3.Uint128]*outage{}
	}

	hash := xxh3.Hash128(receiver)
	earlier := s.outages[hash]

	if earlier == nil && len(s.outages) == MaxDown {
		for other := range s.outages {
			delete(s.outages, other)
			break
		}
	}

	if earlier == nil || earlier.until.Before(down.until) {
		s.outages[hash] = down
	}

	s.count.Store(int64(len(s.outages)))

	return earlier == nil || !time.Now().Before(earlier.until), len(s.outages)
}

func (s *DownSet) remove(receiver []byte) (wasDown bool, count int) {
	s.mu.Lock()
	defer s.mu.Unlock()

	hash := xxh3.Hash128(receiver)
	wasDown = s.outages[hash] != nil
	delete(s.outages, hash)
	s.count.Store(int64(len(s.outages)))

	return wasDown, len(s.outages)
}
