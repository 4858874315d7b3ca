package once

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/lease"
)

// ErrNotInDoubt means that an operator can't decide about a key.
var ErrNotInDoubt = errors.New("not in doubt")

// Doubt is an effect that may or may not have happened.
type Doubt struct {
	Key string
	Entry
}

// Doubts lists the effects in doubt, by key.
func (s Store) Doubts(ctx context.Context) ([]Doubt, error) {
	found := make([][]Doubt, shards)
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(8)
	for shard := range uint64(shards) {
		group.Go(func() (err error) {
			found[shard], err = s.doubtsIn(ctx, s.shardPrefix(shard))
			return err
		})
	}

	if err := group.Wait(); err != nil {
		return nil, err
	}

	doubts := slices.Concat(found...)
	slices.SortFunc(doubts, func(a, b Doubt) int { return strings.Compare(a.Key, b.Key) })
	return doubts, nil
}

func (s Store) doubtsIn(ctx context.Context, prefix string) (doubts []Doubt, err error) {
	entries, _, err := s.Coordinator.List(ctx, prefix)
	if err != nil {
		return nil, err
	}

	for _, kv := range entries {
		key, _ := url.PathUnescape(strings.TrimPrefix(kv.Key, prefix))
		entry, err := decodeEntry(kv.Value)
		if err != nil {
			return nil, fmt.Errorf("key %q: %w", key, err)
		}

		if isDoubtful, err := s.isInDoubt(ctx, entry); err != nil {
			return nil, err
		} else if isDoubtful {
			doubts = append(doubts, Doubt{key, entry})
		}
	}

	return doubts, nil
}

func (s Store) isInDoubt(ctx context.Context, entry Entry) (bool, error) {
	if entry.State != Started {
		return entry.State == Doubtful, nil
	}

	isOwned, err := s.isOwned(ctx, entry)
	return !isOwned, err
}

// HasKeys reports whether the route has the entry of any key.
func (s Store) HasKeys(ctx context.Context) (bool, error) {
	for shard := range uint64(shards) {
		entries, _, err := s.Coordinator.List(ctx, s.shardPrefix(shard))
		if err != nil || len(entries) > 0 {
			return err == nil, err
		}
	}

	return false, nil
}

// Resolve stores an operator's decision: the effect is Done with a result, Skipped, or may be Started
// again. It also takes keys that were refused or skipped, but never changes a stored result.
func (s Store) Resolve(ctx context.Context, key string, state State, result []byte) error {
	entry, revision, err := s.load(ctx, key)
	if err != nil {
		return err
	}

	isDoubtful, err := s.isInDoubt(ctx, entry)
	switch {
	case err != nil:
		return err
	case revision == 0:
		return fmt.Errorf("%w: the route doesn't know it", ErrNotInDoubt)
	case entry.State == Started && !isDoubtful:
		return fmt.Errorf("%w: node %s is running its effect", ErrNotInDoubt, entry.Node)
	case entry.State == Done && (entry.Reason == "" || state == Started):
		return fmt.Errorf("%w: its effect happened", ErrNotInDoubt)
	}

	entry.Reason = ""
	op := lease.Put(s.entryKey(key), lease.Encode(entry.finished(state, result)))
	if state == Started {
		op = lease.Delete(op.Key)
	}

	res, err := s.Coordinator.Txn(ctx, []lease.Compare{lease.ModRevisionIs(op.Key, revision)}, []lease.Op{op})
	if err == nil && !res.Succeeded {
		return fmt.Errorf("%w: it has just changed", ErrNotInDoubt)
	}

	return err
}
