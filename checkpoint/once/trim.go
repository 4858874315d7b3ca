package once

import (
	"cmp"
	"context"
	"net/url"
	"slices"

	"github.com/mqbridge/mqb/lease"
)

const (
	// keptInShard makes a route remember about 131,000 keys. The latest 100,000 put 390 into each
	// shard, with a standard deviation of 20.
	keptInShard = 512
	// trimOneIn is the share of new keys that trim their shard. They are chosen by their hash, so that
	// short runs do their part.
	trimOneIn = 64
	// deletesAtOnce stays below the 128 operations that etcd allows in a transaction.
	deletesAtOnce = 64
)

// mark is the durable position of a partition, as far as entries depend on it.
type mark struct {
	Lineage  string `json:"lineage"`
	Position string `json:"position"`
}

func (s Store) markKey(partition string) string {
	return s.Keys.Once(s.Route) + "settled/" + url.PathEscape(partition)
}

// Settle says that the records before a position are durable, so that their keys may be forgotten.
// If it fails, they are only kept longer.
func (j *Journal) Settle(ctx context.Context, position string) {
	j.mu.Lock()
	isNews := j.settled < j.latest && j.settled < position
	j.mu.Unlock()
	if !isNews {
		return
	}

	put := lease.Put(j.markKey(j.Partition), lease.Encode(mark{j.Lineage, position}))
	if _, err := j.Coordinator.Txn(ctx, []lease.Compare{j.Fence}, []lease.Op{put}); err != nil {
		j.Log.Debug("durable position of effects not stored", "error", err)
		return
	}

	j.mu.Lock()
	defer j.mu.Unlock()
	j.settled = max(j.settled, position)
}

func (j *Journal) trimSometimes(ctx context.Context, key string) {
	hash := hashKey(key)
	if hash/shards%trimOneIn != 0 {
		return
	}

	if err := j.trim(ctx, hash%shards, keptInShard); err != nil {
		j.Log.Debug("old keys of effects not removed", "error", err)
	}
}

// trim removes the oldest entries of a shard. It keeps those in doubt, and those whose records
// a crash would bring back.
func (j *Journal) trim(ctx context.Context, shard uint64, kept int) error {
	entries, _, err := j.Coordinator.List(ctx, j.shardPrefix(shard))
	if err != nil || len(entries) <= kept {
		return err
	}

	slices.SortFunc(entries, func(a, b lease.KV) int { return cmp.Compare(a.ModRevision, b.ModRevision) })
	old, err := j.removable(ctx, entries[:len(entries)-kept])
	if err != nil {
		return err
	}

	for chunk := range slices.Chunk(old, deletesAtOnce) {
		compares, ops := []lease.Compare{j.Fence}, []lease.Op(nil)
		for _, kv := range chunk {
			compares, ops = append(compares, lease.ModRevisionIs(kv.Key, kv.ModRevision)), append(ops, lease.Delete(kv.Key))
		}

		if _, err := j.Coordinator.Txn(ctx, compares, ops); err != nil {
			return err
		}
	}

	return nil
}

func (j *Journal) removable(ctx context.Context, entries []lease.KV) (old []lease.KV, err error) {
	marks := map[string]mark{}
	for _, kv := range entries {
		entry, err := decodeEntry(kv.Value)
		if err != nil || entry.isOpen() {
			continue
		}

		settled, isLoaded := marks[entry.Partition]
		if !isLoaded {
			if settled, err = j.loadMark(ctx, entry.Partition); err != nil {
				return nil, err
			}

			marks[entry.Partition] = settled
		}

		if entry.Lineage != j.Lineage || settled.Lineage == j.Lineage && entry.Position <= settled.Position {
			old = append(old, kv)
		}
	}

	return old, nil
}

func (s Store) loadMark(ctx context.Context, partition string) (mark, error) {
	kv, _, err := s.Coordinator.Get(ctx, s.markKey(partition))
	if err != nil || kv == nil {
		return mark{}, err
	}

	return lease.Decode[mark](kv.Value)
}
