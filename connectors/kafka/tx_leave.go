package kafka

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/mqbridge/mqb/checkpoint"
	ckpt "github.com/mqbridge/mqb/checkpoint/kafka"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/resume/staleread"
)

// Leave implements resume.SharedSession. If the record may still name the session, the session ends now. Otherwise new runs
// would join it until the next claim ends it.
func (m *member) Leave(ctx context.Context, key, run string) {
	if m.session.endError() != nil {
		return
	}

	if err := m.clearSession(ctx, key, run); err != nil {
		m.session.end(fmt.Errorf("partition %s could not leave it: %w", m.partition, err))
	}
}

var (
	errUnknownRecord = errors.New("its last write has an unknown outcome")
	errOtherRecord   = errors.New("its record has been replaced")
)

// clearSession writes the run's last record again, without the session. The brokers compare no version. Any other
// writer of the record ends the session first, and then this write fails.
//
// It must not write a record that it has read: a deposed leader answers with an old position.
func (m *member) clearSession(ctx context.Context, key, run string) error {
	// The run may have stopped waiting for its last commit. If the outcome is unknown, the session has ended.
	if last := m.last.Load(); last != nil {
		if err := wait.For(ctx, last.done); err != nil {
			return err
		}
	}

	body, hasClaimed := m.session.records.take(key, run)
	switch {
	case !hasClaimed:
		return nil // if a claim succeeded without a reply, the next one ends the session
	case body == nil:
		return errUnknownRecord
	}

	record, err := checkpoint.Decode(body)
	if err != nil {
		return err
	}

	store, err := m.session.owner.Store(ctx)
	if err != nil {
		return err
	}

	if err := m.checkStored(ctx, store, key, record); err != nil {
		return err
	}

	record.Session, record.Version = "", record.Version+1
	position, err := m.session.sink.config.stateNames().Message(key, record.Version-1, record)
	if err != nil {
		return err
	}

	if err := m.commit(ctx, &commitRequest{partition: m.partition, position: *position}); err != nil {
		return err
	}

	// A claim that came before the marker of the transaction would end the session.
	_, _ = m.loadAfterMarker(staleread.Allow(ctx), store, key)
	return nil
}

// checkStored returns an error if the store no longer has the run's last record. If the topic was restored, the run must
// not hide that, or undo what an operator has set since.
func (m *member) checkStored(ctx context.Context, store checkpoint.Store, key string, last checkpoint.Record) error {
	isLast := func(stored checkpoint.Record) bool { return stored.Version == last.Version && stored.Run == last.Run }
	if stored, err := store.Load(staleread.Allow(ctx), key); err == nil && isLast(stored) {
		return nil
	}

	stored, err := m.loadAfterMarker(ctx, store, key)
	if err == nil && !isLast(stored) {
		return errOtherRecord
	}

	return err
}

// loadAfterMarker waits until the record is in no open transaction, or the session has ended.
func (m *member) loadAfterMarker(ctx context.Context, store checkpoint.Store, key string) (checkpoint.Record, error) {
	for {
		record, err := store.Load(ctx, key)
		if !errors.Is(err, checkpoint.ErrLocked) || m.session.endError() != nil {
			return record, err
		}
	}
}

// lastRecords has the records that name a session, as their runs have last committed them. The zero value is ready.
type lastRecords struct {
	mu sync.Mutex
	// bodies has nil for a record whose last write has an unknown outcome.
	bodies map[runRecord][]byte
}

type runRecord struct{ key, run string }

// note follows a write of a run. A nil body means that its outcome is unknown.
func (r *lastRecords) note(key, run string, body []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.bodies == nil {
		r.bodies = map[runRecord][]byte{}
	}

	if _, hasClaimed := r.bodies[runRecord{key, run}]; hasClaimed || body != nil {
		r.bodies[runRecord{key, run}] = body
	}
}

// take returns a record and forgets it. hasClaimed is false if no write of the run is known to have succeeded.
func (r *lastRecords) take(key, run string) (body []byte, hasClaimed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	body, hasClaimed = r.bodies[runRecord{key, run}]
	delete(r.bodies, runRecord{key, run})
	return body, hasClaimed
}

// notingStore tells the sessions of an output what their runs write outside of them, such as a claim.
type notingStore struct {
	*ckpt.Store
	sessions *sessions
}

// IsSeparateLog says that the positions topic may go back while the output's topics don't.
func (notingStore) IsSeparateLog() {}

// Swap implements checkpoint.Store.
func (s notingStore) Swap(ctx context.Context, key string, expected uint64, record checkpoint.Record) error {
	err := s.Store.Swap(ctx, key, expected, record)

	var body []byte
	if err == nil {
		body, _ = checkpoint.Encode(record) // the Swap has encoded it too
	}

	s.sessions.mu.Lock()
	defer s.sessions.mu.Unlock()

	for _, open := range s.sessions.open {
		if open.id == record.Session {
			open.records.note(key, record.Run, body)
		} else {
			open.records.take(key, record.Run) // this write has replaced the record that it knows
		}
	}

	return err
}
