package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	ckpt "github.com/mqbridge/mqb/checkpoint/kafka"
	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/dial/kafka"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

const (
	// maxSessions is how many transactional ids the runs of a route share on a node. Runs whose records got stuck have as
	// many again. Each session has up to three connections to a broker.
	maxSessions = 6
	// transactionTimeout is how long the brokers keep an open transaction. Until then, readers of
	// committed records don't see what came after it. The next owner of the partition ends it
	// earlier.
	transactionTimeout = time.Minute
)

// session is a producer with a transactional id. Its members are the runs whose records name it. It commits the
// transactions of several members as one. docs/design/spec/kafka_shared.pml is a model of its rules.
type session struct {
	*sender // only the goroutine of run sends

	id    string // never used again, so a session that a claim has ended stays ended
	owner *txSink
	// isForStuck means that its members have held up the others of an earlier session.
	isForStuck bool

	ready  chan struct{} // closed when the id is taken, or the session has ended
	client *kgo.Client
	wake   chan struct{}
	// records has what each member has last committed.
	records lastRecords

	// Guarded by the sessions of the owner.
	members int
	queue   []*commitRequest
	ended   error
}

// sessions has those of an output that new runs can join.
type sessions struct {
	mu   sync.Mutex
	open []*session
	// stuck has the partitions whose last records got no answer.
	stuck map[string]bool
	// turns is for the rounds under a tight quota.
	turns *wait.Queue
}

func newSessions() sessions {
	return sessions{stuck: map[string]bool{}, turns: wait.NewQueue(1, transactionTimeout/2)}
}

// joinSession returns a session whose id is taken. A run that took its id after the claim could do so after its successor
// had ended it. The caller must call leave.
func (s *txSink) joinSession(ctx context.Context, partition string) (*session, error) {
	joined, err := s.chooseSession(partition)
	if err != nil {
		return nil, s.wrapError("connect", connectors.Permanent(err, ""))
	}

	if err = wait.For(ctx, joined.ready); err != nil {
		err = s.wrapError("take a transactional id", err)
	} else {
		err = joined.endError()
	}

	if err != nil {
		joined.leave()
		return nil, err
	}

	return joined, nil
}

func (s *txSink) chooseSession(partition string) (chosen *session, err error) {
	s.sessions.mu.Lock()
	defer s.sessions.mu.Unlock()

	isStuck, count := s.sessions.stuck[partition], 0
	for _, other := range s.sessions.open {
		if other.isForStuck == isStuck {
			if count++; chosen == nil || other.members < chosen.members {
				chosen = other
			}
		}
	}

	if count < s.maxSessions {
		if chosen, err = s.startSession(isStuck); err != nil {
			return nil, err
		}

		s.sessions.open = append(s.sessions.open, chosen)
	}

	chosen.members++
	return chosen, nil
}

func (s *txSink) startSession(isForStuck bool) (*session, error) {
	id := s.config.stateNames().NewSession()
	made, err := s.newProducer(
		kgo.TransactionalID(id),
		kgo.TransactionTimeout(transactionTimeout),
		kgo.RetryBackoffFn(ckpt.Backoff),
		kgo.RecordPartitioner(partitioner{s.partitioner(), s.config.positionsTopic()}),
	)
	if err != nil {
		return nil, err
	}

	started := &session{
		sender: newSender(s.sink, wait.NewLifetime(), made), id: id, owner: s, isForStuck: isForStuck, client: made.client,
		ready: make(chan struct{}), wake: make(chan struct{}, 1),
	}
	started.patience = started.patienceWithBrokers
	go started.run()
	return started, nil
}

func (s *txSink) endSessions() {
	s.sessions.mu.Lock()
	defer s.sessions.mu.Unlock()

	for len(s.sessions.open) > 0 {
		s.sessions.open[0].endLocked(errClosed)
	}
}

// leave ends the session after its last member.
func (s *session) leave() {
	s.owner.sessions.mu.Lock()
	defer s.owner.sessions.mu.Unlock()

	if s.members--; s.members == 0 {
		s.endLocked(errSessionOver)
	}
}

var errSessionOver = errors.New("the transactional id of this run is not in use any more")

// end makes all later commits fail. Each member then ends, and its next run reads the record.
func (s *session) end(cause error) {
	s.owner.sessions.mu.Lock()
	defer s.owner.sessions.mu.Unlock()

	s.endLocked(cause)
}

func (s *session) endLocked(cause error) {
	if s.ended != nil {
		return
	}

	s.ended = cause
	s.owner.sessions.open = slices.DeleteFunc(s.owner.sessions.open, func(other *session) bool { return other == s })
	s.life.End()
}

func (s *session) endError() error {
	s.owner.sessions.mu.Lock()
	defer s.owner.sessions.mu.Unlock()

	return s.ended
}

// neighborError is the error of a member that didn't cause the end. It doesn't wrap the cause, whose class may
// only be right for another member.
func (s *session) neighborError() error {
	return s.sink.wrapError("commit", fmt.Errorf("this run's producer has ended, so the partition starts again: %v", s.endError()))
}

func (s *session) run() {
	defer s.abandonClient()

	if err := panics.Guard(s.takeID)(); err != nil {
		s.end(s.sink.wrapError("take a transactional id", err))
	}

	close(s.ready)

	for isLast := false; !isLast; {
		select {
		case <-s.wake:
		case <-s.life.Done():
			isLast = true // nothing joins the queue any more
		}

		for round := s.nextRound(); len(round) > 0; round = s.nextRound() {
			endTurn := s.awaitQuota()
			s.commitRound(round)
			endTurn()
		}
	}
}

func (s *session) takeID() error {
	ctx, cancel := s.sink.withQueryTimeout(s.life)
	defer cancel()

	_, _, err := s.client.ProducerID(ctx)
	return err
}

// awaitQuota keeps pauses out of transactions, which the brokers abort after transactionTimeout. Under a tight quota,
// the sessions take turns, so that each transaction gets all of it.
func (s *session) awaitQuota() (endTurn func()) {
	if throttle := dial.ThrottleOf(&s.sink.settings.dial); throttle.IsHeavy() {
		if endTurn, err := s.owner.sessions.turns.Turn(s.life); err == nil {
			_ = throttle.Wait(s.life) // commitRound notices the end of the session
			return endTurn
		}
	}

	return func() {}
}

// noteStuck remembers whether the records of a partition get no answer. Its next run then doesn't hold up healthy ones.
func (s *txSink) noteStuck(partition string, isStuck bool) {
	s.sessions.mu.Lock()
	defer s.sessions.mu.Unlock()

	if isStuck {
		s.sessions.stuck[partition] = true
	} else {
		delete(s.sessions.stuck, partition)
	}
}

// stuckAfter is how long the records of some members may hold up the others. It is longer than the election after the
// crash of a broker, since the end of a session costs all its members a claim.
const stuckAfter = 15 * time.Second

func (s *session) patienceWithBrokers() (limit time.Duration, reason string) {
	s.owner.sessions.mu.Lock()
	defer s.owner.sessions.mu.Unlock()

	if limit, reason = s.sink.deliveryLimit(); s.members > 1 && limit > s.owner.stuckAfter {
		return s.owner.stuckAfter, "other partitions wait for the same producer"
	}

	return limit, reason
}
