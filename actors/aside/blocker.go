package aside

import (
	"context"
	"strings"
	"time"

	"github.com/mqbridge/mqb/lease"
)

// BlockerTTL is how long the coordinator keeps a record that somebody has only looked at.
const BlockerTTL = 15 * time.Minute

const blockerName = "blocker"

// Blocker is the record at which a run has stopped.
type Blocker struct {
	Partition string `json:"partition"`
	// Record is nil if the run has failed without one.
	Record *Record `json:"record,omitempty"`
	// Order sets the record aside, unless Obstacle says why that can't be done.
	Order    Order  `json:"order"`
	Obstacle string `json:"obstacle,omitempty"`
}

// Ask makes the next run of the partition say which record stops it.
func (p Partition) Ask(ctx context.Context) error {
	expiry, err := p.Coordinator.Grant(ctx, BlockerTTL)
	if err == nil {
		_, err = p.Coordinator.Txn(ctx, nil, []lease.Op{lease.PutLeased(p.prefix+blockerName, encode[*Blocker](nil), expiry)})
	}

	return err
}

// Answer stores a blocker, unless the question is outdated or the run is fenced.
func (p Partition) Answer(ctx context.Context, question *lease.KV, blocker *Blocker) error {
	compares := append([]lease.Compare{lease.ModRevisionIs(question.Key, question.ModRevision)}, p.Fence...)
	_, err := p.Coordinator.Txn(ctx, compares, []lease.Op{lease.PutLeased(question.Key, encode(blocker), question.Lease)})

	return err
}

// FindBlocker returns the partition whose blocker has an id with this beginning, or "".
func (s Store) FindBlocker(ctx context.Context, routeUID, id string) (partition string, err error) {
	kvs, _, err := s.Coordinator.List(ctx, s.partitionsPrefix(routeUID))
	for _, kv := range kvs {
		if !strings.HasSuffix(kv.Key, "/"+blockerName) {
			continue
		}

		if blocker, _ := decode[*Blocker](&kv); blocker.HasID(id) {
			return blocker.Partition, nil
		}
	}

	return "", err
}

// HasID reports whether the id of the record has this beginning. b may be nil.
func (b *Blocker) HasID(id string) bool {
	return b != nil && b.Record != nil && strings.HasPrefix(b.Order.Key.String(), id)
}
