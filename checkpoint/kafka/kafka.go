// Package kafka stores checkpoint records in a topic of a Kafka cluster, for outputs that
// write messages and their position in one transaction of Kafka.
//
// Kafka has no conditional write. Instead, each Swap takes the transactional id of its record, which
// makes the transactions of all earlier Swaps fail. Then it reads the record, compares the version,
// and writes. A run writes through the transactional id that its record names, its session. A Swap that replaces
// the record of another run takes that id first.
//
// A deposed leader answers reads with old records. So a Swap commits only after it has read the log up to its own
// message, and compared the version again. Load and List write a tombstone, and read up to that.
// docs/design/spec/kafka.pml and kafka_shared.pml are models of these rules.
//
// The tombstone has the key "ids barrier". If the prefix of the transactional ids isn't mqb-, the keys of the records
// begin with "ids PREFIX" and a space.
package kafka

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/checkpoint"
	dial "github.com/mqbridge/mqb/internal/dial/kafka"
	"github.com/mqbridge/mqb/internal/lib/combine"
	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

const (
	// partitions is fixed, since the key of a record selects its partition.
	partitions = 16

	callTimeout = 20 * time.Second
	// swapTimeout is how long the brokers keep the transaction of a Swap that died.
	swapTimeout = 10 * time.Second
	// swapTries bounds how often a Swap repeats after another one took its id.
	swapTries = 16
)

// Store implements checkpoint.Store and checkpoint.SessionEnder.
type Store struct {
	client   *kgo.Client
	names    Names
	throttle dial.Throttle
	identity string

	logs     [partitions]partitionLog
	reads    combine.Group[int32, logQuery, map[logQuery]logView]
	barriers combine.Group[int32, []int32, produced] // the partitions, by their leader

	endings combine.Group[string, struct{}, struct{}]
	// endedSessions has the sessions that EndSession ended. No id is used again, so the claims of all its runs end it once.
	endedSessions sync.Map
	// ended has the producer ids of sessions that EndSession ended.
	ended sync.Map
}

var (
	_ checkpoint.Store        = (*Store)(nil)
	_ checkpoint.SessionEnder = (*Store)(nil)
)

// Open connects to a cluster. It creates the topic if it doesn't exist, and refuses one whose
// settings could lose records.
func Open(ctx context.Context, config Config) (*Store, error) { return OpenFor(ctx, config, "") }

// OpenFor is Open for an output. A new topic is at least as durable as the topic of that output, whose name may
// have the wildcard *.
func OpenFor(ctx context.Context, config Config, outputTopic string) (*Store, error) {
	return Names{}.Open(ctx, config, outputTopic)
}

// Open is OpenFor with these names.
func (n Names) Open(ctx context.Context, config Config, outputTopic string) (*Store, error) {
	s := &Store{names: n}
	client, err := dial.Client(config, pinnedVersions(), kgo.WithHooks(&s.throttle))
	if err != nil {
		return nil, err
	}

	s.client = client
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := s.prepareTopic(ctx, outputTopic, false); err != nil {
		client.Close()
		return nil, fmt.Errorf("topic %s: %w", n.topic(), err)
	}

	for i := range s.logs {
		s.logs[i].store, s.logs[i].number = s, int32(i)
		s.logs[i].rewind()
	}

	return s, nil
}

// Identity implements checkpoint.Store. The addresses of a cluster change, and its id doesn't.
func (s *Store) Identity() string { return s.identity }

// Close implements checkpoint.Store.
func (s *Store) Close() error {
	s.client.Close()
	return nil
}

// PartitionOf returns the partition of the topic that has the record of a key.
func PartitionOf(key string) int32 {
	hash := fnv.New32a()
	_, _ = hash.Write([]byte(key))
	return int32(hash.Sum32() % partitions)
}

func allPartitions() (numbers []int32) {
	for number := range int32(partitions) {
		numbers = append(numbers, number)
	}

	return numbers
}

// Backoff is for transactional clients. It begins with short pauses: brokers refuse records while they complete the
// previous transaction, which takes milliseconds.
func Backoff(tries int) time.Duration { return min(2*time.Millisecond<<min(tries, 10), time.Second) }

// Load implements checkpoint.Store.
func (s *Store) Load(ctx context.Context, key string) (checkpoint.Record, error) {
	ctx, cancel := s.throttle.WithTimeout(ctx, callTimeout)
	defer cancel()

	written, err := s.proveCurrent(ctx, PartitionOf(key))
	if err != nil {
		return checkpoint.Record{}, fmt.Errorf("load %s: %w", key, err)
	}

	return s.load(ctx, logQuery{key: key, after: written[PartitionOf(key)]})
}

func (s *Store) load(ctx context.Context, query logQuery) (checkpoint.Record, error) {
	body, err := s.logs[PartitionOf(query.key)].load(ctx, query)
	switch {
	case err != nil:
		return checkpoint.Record{}, fmt.Errorf("load %s: %w", query.key, err)
	case body == nil:
		return checkpoint.Record{}, checkpoint.ErrNotFound
	}

	return checkpoint.Decode(body)
}

// List implements checkpoint.Store.
func (s *Store) List(ctx context.Context, prefix string) ([]checkpoint.Entry, error) {
	ctx, cancel := s.throttle.WithTimeout(ctx, callTimeout)
	defer cancel()

	written, err := s.proveCurrent(ctx, allPartitions()...)
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", prefix, err)
	}

	var entries []checkpoint.Entry
	markersDue := time.Now().Add(markerWait)
	for n := range s.logs {
		found, err := s.logs[n].list(ctx, prefix, written[n], markersDue)
		if err != nil {
			return nil, fmt.Errorf("list %s: %w", prefix, err)
		}

		entries = append(entries, found...)
	}

	sortEntries(entries)
	return entries, nil
}

// errTaken means that a Swap was interrupted, usually by another one that took the transactional id. Only the stored record shows whether the
// write succeeded.
var errTaken = errors.New("the write was interrupted")

// Swap implements checkpoint.Store.
func (s *Store) Swap(ctx context.Context, key string, expected uint64, rec checkpoint.Record) error {
	message, err := s.names.Message(key, expected, rec)
	if err != nil {
		return err
	}

	ctx, cancel := s.throttle.WithTimeout(ctx, callTimeout)
	defer cancel()
	for pause := range swapTries {
		err = s.trySwap(ctx, key, expected, rec, message)
		if !errors.Is(err, errTaken) {
			break
		}

		if stored, loadErr := s.load(ctx, logQuery{key: key}); loadErr == nil && stored.Version == rec.Version && stored.Epoch == rec.Epoch && stored.Run == rec.Run {
			return nil // only the reply was lost
		}

		// The others also try again. Different pauses let one of them finish.
		_ = wait.Sleep(ctx, rand.N(min(20*time.Millisecond<<pause, time.Second))) // #nosec G404 -- only spreads retries
	}

	if err != nil {
		return fmt.Errorf("swap %s: %w", key, err)
	}

	return nil
}

func (s *Store) trySwap(ctx context.Context, key string, expected uint64, rec checkpoint.Record, message *kgo.Record) error {
	// A pause within the transaction would count for its time limit.
	if err := s.throttle.Wait(ctx); err != nil {
		return err
	}

	if _, err := s.compare(ctx, key, expected); err != nil {
		return err // without disturbing others
	}

	// Every other Swap of this record that has not committed yet fails from here on.
	id, err := s.takeID(ctx, s.names.swapID(key))
	if err != nil {
		return takenError(err)
	}

	stored, err := s.compare(ctx, key, expected)
	if err != nil {
		return err
	}

	if stored.Session != "" && (stored.Run != rec.Run || stored.Epoch != rec.Epoch) {
		if err := s.EndSession(ctx, stored.Session); err != nil {
			return err
		}
	}

	// The reads so far may be old, and that run may have committed since. This read is current, and any later
	// writer has to take the id first, which fails the commit.
	return takenError(s.commitIf(ctx, id, message, func(written barrier) error {
		_, err := s.compareAt(ctx, logQuery{key: key, after: written, own: &id}, expected)
		return err
	}))
}

// compare returns the record if it has the expected version. That record may be old, but a refusal rests on the current one.
func (s *Store) compare(ctx context.Context, key string, expected uint64) (checkpoint.Record, error) {
	stored, err := s.compareAt(ctx, logQuery{key: key}, expected)
	if err == nil || stored.Version > expected {
		return stored, err
	}

	written, err := s.logs[PartitionOf(key)].writeBarrier(ctx)
	if err != nil {
		return checkpoint.Record{}, err
	}

	return s.compareAt(ctx, logQuery{key: key, after: written}, expected)
}

func (s *Store) compareAt(ctx context.Context, query logQuery, expected uint64) (checkpoint.Record, error) {
	stored, err := s.load(ctx, query)
	switch {
	case errors.Is(err, checkpoint.ErrNotFound) && expected == 0:
		return stored, nil
	case errors.Is(err, checkpoint.ErrNotFound):
		return stored, fmt.Errorf("%w: the record is gone", checkpoint.ErrRegressed)
	case err != nil:
		return stored, err
	case stored.Version != expected && (checkpoint.FenceEnabled || expected == 0):
		return stored, checkpoint.ErrConflict
	}

	return stored, nil
}

// takenError marks an error after which a Swap starts again: somebody else uses the transactional id, or a leader has changed.
func takenError(err error) error {
	if IsFenced(err) || kerr.IsRetriable(err) {
		return fmt.Errorf("%w: %w", errTaken, err)
	}

	return err
}

var fencingCodes = []error{
	kerr.ProducerFenced, kerr.InvalidProducerEpoch, kerr.InvalidProducerIDMapping, kerr.InvalidTxnState, kerr.TransactionAbortable, kerr.OperationNotAttempted, kerr.ConcurrentTransactions,
	kerr.UnknownServerError, // Kafka 4.2, if the id is taken while the transaction ends
}

// IsFenced reports whether an error means that a transactional id was taken.
func IsFenced(err error) bool {
	return slices.ContainsFunc(fencingCodes, func(code error) bool { return errors.Is(err, code) })
}

// EndSession implements checkpoint.SessionEnder. Brokers abort the open transaction of a
// transactional id that is taken, and refuse all later requests of its previous user.
func (s *Store) EndSession(ctx context.Context, session string) error {
	if !strings.HasPrefix(session, s.names.idPrefix()) {
		return fmt.Errorf("%q is not a transactional id of mqb", session)
	}

	_, err := s.endings.Do(ctx, session, struct{}{}, func(ctx context.Context, _ []struct{}) (struct{}, error) {
		if _, isEnded := s.endedSessions.Load(session); isEnded {
			return struct{}{}, nil
		}

		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()

		id, err := s.takeID(ctx, session)
		if err == nil {
			s.ended.Store(id.producer, true)
			s.endedSessions.Store(session, true)
		}

		return struct{}{}, err
	})
	return err
}

// wantedSettings keep the last record of each key, forever. Small segments are cleaned soon, so
// that a claim reads little.
var wantedSettings = map[string]string{
	"cleanup.policy":                 "compact",
	"unclean.leader.election.enable": "false",
	"segment.bytes":                  "16777216",
	"segment.ms":                     "60000",
	"delete.retention.ms":            "60000",
	"min.cleanable.dirty.ratio":      "0.1",
}

// essentialSettings are those without which records can get lost.
var essentialSettings = []string{"cleanup.policy", "unclean.leader.election.enable"}

func (s *Store) prepareTopic(ctx context.Context, outputTopic string, isDryRun bool) error {
	create := dial.CreateStateTopic
	if isDryRun {
		create = dial.CheckStateTopic
	}

	admin := kadm.NewClient(s.client)
	for {
		found, err := admin.Metadata(ctx, s.names.topic())
		if err != nil {
			return err
		}

		s.identity = s.names.identity(found.Cluster)
		topic := found.Topics[s.names.topic()]
		switch {
		case errors.Is(topic.Err, kerr.UnknownTopicOrPartition):
			if err := create(ctx, s.client, durable.State{Name: s.names.topic(), Guards: outputTopic}, partitions, wantedSettings); err != nil {
				return fmt.Errorf("create it: %w", err)
			}

			if isDryRun {
				return nil
			}
		case topic.Err != nil:
			return topic.Err
		case len(topic.Partitions) != partitions:
			return fmt.Errorf("it has %d partitions instead of %d, so records are not where they should be: delete it if it is new, else restore it", len(topic.Partitions), partitions)
		case !hasLeaders(topic):
		default:
			return s.checkSettings(ctx, admin)
		}

		// Brokers learn about a new topic after its creation.
		if err := wait.Sleep(ctx, 20*time.Millisecond); err != nil {
			return err
		}
	}
}

func hasLeaders(topic kadm.TopicDetail) bool {
	for _, partition := range topic.Partitions {
		if partition.Err != nil || partition.Leader < 0 {
			return false
		}
	}

	return true
}

func (s *Store) checkSettings(ctx context.Context, admin *kadm.Client) error {
	all, err := admin.DescribeTopicConfigs(ctx, s.names.topic())
	if err != nil {
		return fmt.Errorf("read its settings: %w", err)
	}

	topic, err := all.On(s.names.topic(), nil)
	if err = errors.Join(err, topic.Err); err != nil {
		return fmt.Errorf("read its settings: %w", err)
	}

	for _, setting := range topic.Configs {
		for _, name := range essentialSettings {
			if want := wantedSettings[name]; setting.Key == name && setting.MaybeValue() != want {
				return fmt.Errorf("%s is %s, which can lose positions: set it to %s", name, setting.MaybeValue(), want)
			}
		}
	}

	return nil
}
