//go:build servers

package recipes

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/internal/testkit"
	"github.com/mqbridge/mqb/test/harness"
)

func TestTotalsInATopicRiseByOneDespiteAKill(t *testing.T) {
	t.Parallel()
	kafka := harness.Kafka(t)
	feed, byKey, published := newSalesFeed(t, kafka), kafka.Topic(t, 3), kafka.Topic(t, 2)
	r := loadRecipe(t, "totals-topic", "broker:9092", kafka.Addr, totalsStore+"_topic", withTable(harness.Postgres(t).NewDatabase(t), "mqb_aggregate_totals"),
		"topic: sales,", "topic: "+feed.topic+",", "topic: sales-by-key", "topic: "+byKey, "topic: totals", "topic: "+published)

	consumer, last := kafka.Client(t, kgo.ConsumeTopics(published), kgo.FetchIsolationLevel(kgo.ReadCommitted())), totals{}
	read := func() (totals, error) {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()

		for _, record := range consumer.PollFetches(ctx).Records() {
			var got struct {
				Shop, Minute string
				N            int64
				Total        json.Number
			}

			key := string(record.Key)
			if err := json.Unmarshal(record.Value, &got); err != nil || key != got.Shop+"/"+got.Minute || got.N != last[key].sales+1 {
				t.Fatalf("%s has %s after %d sales: %v", key, record.Value, last[key].sales, err)
			}

			delete(last, key)
			if err := last.put(got.Shop, got.Minute, got.N, got.Total.String()); err != nil {
				t.Fatal(err)
			}
		}

		return last, nil
	}

	stop := testkit.Feed(t, 20*time.Millisecond, feed.sendMinute)
	r.killWhen(r.start("--follow"), func() error {
		if got, _ := read(); got.sales() < 500 {
			return fmt.Errorf("%d sales are counted", got.sales())
		}

		return nil
	})

	stop()
	r.await(r.start("--follow"), feed.isIn(read))
}
