package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// The benchmarks are programs without a testing.TB. They start servers with these functions
// and stop them with the returned one.

// OpenKafka starts a private broker.
func OpenKafka(opts KafkaOptions) (*KafkaBroker, func(), error) {
	dir, err := os.MkdirTemp("", "mqb-kafka-")
	if err != nil {
		return nil, nil, err
	}

	b, err := newKafka(dir, opts)
	if err != nil {
		_ = os.RemoveAll(dir)
		return nil, nil, fmt.Errorf("harness: kafka: %w", err)
	}

	return b, func() { b.Process().Kill(); _ = os.RemoveAll(dir) }, nil
}

// OpenPostgres starts a private PostgreSQL server.
func OpenPostgres() (*PostgresServer, func(), error) {
	bin := debianPostgres()
	if bin == "" {
		return nil, nil, errors.New("harness: PostgreSQL is not installed (Debian: postgresql)")
	}

	s, err := startPostgres(bin, nil)
	if err != nil {
		return nil, nil, fmt.Errorf("harness: %w", err)
	}

	return s, s.stopAndRemove, nil
}

// CreateTopic creates a topic and waits until it has leaders.
func CreateTopic(ctx context.Context, addr, topic string, partitions int32) error {
	return withAdmin(addr, func(a *kadm.Client) error {
		if _, err := a.CreateTopic(ctx, partitions, 1, nil, topic); err != nil {
			return err
		}

		deadline := time.Now().Add(20 * time.Second)
		for {
			topics, err := a.ListTopics(ctx, topic)
			if err == nil && len(topics[topic].Partitions) == int(partitions) {
				return nil
			}

			if time.Now().After(deadline) {
				return fmt.Errorf("topic %s has no leaders: %w", topic, err)
			}

			select {
			case <-time.After(50 * time.Millisecond):
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	})
}

// DeleteGroup deletes a consumer group if it exists. It retries, since a new broker first has to
// create its group coordinator.
func DeleteGroup(ctx context.Context, addr, group string) error {
	return withAdmin(addr, func(a *kadm.Client) error {
		deadline := time.Now().Add(20 * time.Second)
		for {
			res, err := a.DeleteGroups(ctx, group)
			if err == nil {
				err = res[group].Err
			}

			if err == nil || errors.Is(err, kerr.GroupIDNotFound) {
				return nil
			}

			if time.Now().After(deadline) {
				return fmt.Errorf("delete group %s: %w", group, err)
			}

			select {
			case <-time.After(100 * time.Millisecond):
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	})
}

func withAdmin(addr string, f func(*kadm.Client) error) error {
	c, err := kgo.NewClient(kgo.SeedBrokers(addr))
	if err != nil {
		return err
	}
	defer c.Close()
	return f(kadm.NewClient(c))
}
