//go:build servers

package kafka_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/checkpoint/kafka"
	dial "github.com/mqbridge/mqb/internal/dial/kafka"
	"github.com/mqbridge/mqb/test/harness"
)

// Somebody may have created the topic with the defaults of the brokers.
//
//tier:soak
func TestATopicThatWouldLosePositionsIsRefused(t *testing.T) {
	t.Parallel()
	broker := harness.StartKafka(t, harness.KafkaOptions{})
	for _, c := range []struct {
		partitions int
		want       string
	}{
		{3, "3 partitions instead of 16"},
		{16, "cleanup.policy is delete"},
	} {
		broker.CreateTopic(t, kafka.Topic, c.partitions)
		if _, err := kafka.Open(t.Context(), dial.Config{URL: broker.Addr}); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("with %d partitions: %v, want %q", c.partitions, err, c.want)
		}

		broker.DeleteTopic(t, kafka.Topic)
	}
}
