//go:build servers

package kafka

import "context"

const MarkerWait = markerWait

// Body returns the stored bytes of a record, nil if there is none.
func (s *Store) Body(ctx context.Context, key string) ([]byte, error) {
	return s.logs[PartitionOf(key)].load(ctx, key)
}

// PretendEnded makes the store believe that it has ended the session that writes a record.
func (s *Store) PretendEnded(key string) {
	view, _ := s.logs[PartitionOf(key)].look(context.Background(), logQuery{key: key})
	s.ended.Store(view[key].writer, true)
}
