//go:build servers

package kafka

import (
	"cmp"
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// The deposed broker has 10 records and the group's offset 5. The cluster has 20 records and the offset 15.
func TestAnInputBelievesNoDeposedBroker(t *testing.T) {
	t.Parallel()
	const topic, id = "orders", "billing"
	pair := harness.StartKafkaPair(t)
	pair.CreateOnSecond(t, topic, 1)
	pair.MoveGroups(t)

	newSource := func(t *testing.T, opts ...option) *source {
		return newTestSource(t, pair.First, topic, append(opts, func(c *Config, _ *route.Spec) { c.URL = pair.URL })...)
	}
	commit := func(at int64) {
		var offsets kadm.Offsets
		offsets.AddOffset(topic, 0, at, -1)
		harness.Eventually(t, time.Minute, func() error { return pair.First.Admin(t).CommitAllOffsets(t.Context(), id, offsets) })
	}

	pair.First.ProduceN(t, topic, 0, 0, 10)
	commit(5)
	following := newSource(t)
	following.leaderCheckInterval = 100 * time.Millisecond
	reader := openAt(t, following, 0, message.Position{})
	readN(t, reader, 10)

	pair.CutController(t)
	since := time.Now()
	pair.First.ProduceN(t, topic, 0, 10, 10)
	commit(15)

	t.Run("a reader leaves it", func(t *testing.T) { wantOrder(t, readN(t, reader, 10), 10, 10) })

	// Each new client first asks the deposed broker, and later ones at random. An old answer may cost a retry.
	for name, check := range map[string]func(*testing.T) (got, want int64, err error){
		"a position after its end is no gap": func(t *testing.T) (int64, int64, error) {
			s := newSource(t)
			at, err := startOf(t, s, s.testClaim(t, 0, position{topic: reader.topic, offset: 18, epoch: -1}.encode()))
			return at, 18, err
		},
		"a drain ends at the real end": func(t *testing.T) (int64, int64, error) {
			s := newSource(t, drain)
			r, err := s.Open(t.Context(), s.testClaim(t, 0, message.Position{}))
			if err != nil {
				return 0, 0, err
			}
			defer r.Close()

			return r.Lag(), 20, nil
		},
		"a time finds the later records": func(t *testing.T) (int64, int64, error) {
			s := newSource(t)
			claim := s.testClaim(t, 0, message.Position{})
			claim.Times.Since = since.Add(-time.Millisecond)
			at, err := startOf(t, s, claim)
			return at, 10, err
		},
		"a first run starts at the group's last offset": func(t *testing.T) (int64, int64, error) {
			s := newSource(t, group(id))
			at, err := startOf(t, s, s.testClaim(t, 0, message.Position{}))
			return at, 15, err
		},
		"a new client finds the group's coordinator": func(t *testing.T) (int64, int64, error) {
			partition := topicPartition{topic, 0}
			found, err := newSource(t, group(id)).committedOffsets(t.Context(), partition)
			return found[partition].offset, 15, cmp.Or(err, found[partition].err)
		},
		"a dlq has all its letters and marks": func(t *testing.T) (int64, int64, error) {
			found, err := newSource(t).findRange(t.Context(), topic)
			return found.end[0], 20, err
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for range 8 {
				harness.Eventually(t, time.Minute, func() error {
					got, want, err := check(t)
					if !isRetryable(t.Context(), err) && (err != nil || got != want) {
						t.Fatalf("got %d, %v; want %d", got, err, want)
					}

					return err
				})
			}
		})
	}
}

func startOf(t *testing.T, s *source, claim connectors.Claim) (int64, error) {
	t.Helper()
	r, err := s.Open(t.Context(), claim)
	if err != nil {
		return 0, err
	}
	defer r.Close()

	return r.(*reader).next, nil
}

func TestAGapNeedsTheWordOfTwoBrokers(t *testing.T) {
	t.Parallel()
	first := harness.StartKafka(t, harness.KafkaOptions{})
	toSecond := harness.NewProxy(t, "")
	topic := first.Topic(t, 1)
	first.ProduceN(t, topic, 0, 0, 10)
	toSecond.Retarget(first.Join(t, 2, map[string]string{"advertised.listeners": "PLAINTEXT://" + toSecond.Addr}).Addr)

	open := func() error {
		s := newTestSource(t, first, topic)
		_, err := startOf(t, s, s.testClaim(t, 0, position{offset: 18, epoch: -1}.encode()))
		return err
	}

	toSecond.Cut()
	harness.Eventually(t, time.Minute, func() error {
		if brokers, err := first.Admin(t).ListBrokers(t.Context()); len(brokers) < 2 {
			return errors.Join(err, errors.New("the second broker isn't listed"))
		}

		return nil
	})
	if err := open(); !isRetryable(t.Context(), err) {
		t.Errorf("with one broker: %v", err)
	}

	toSecond.Heal()
	if err := open(); !errors.Is(err, connectors.ErrGap) {
		t.Errorf("with both brokers: %v", err)
	}
}
