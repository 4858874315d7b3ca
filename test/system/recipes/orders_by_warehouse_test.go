//go:build servers

package recipes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestEachWarehouseGetsItsItemsOnce(t *testing.T) {
	t.Parallel()
	broker := harness.Kafka(t)
	topic := broker.Topic(t, 1)
	r := loadRecipe(t, "orders-by-warehouse", "localhost:9092", broker.Addr, "topic: shipments", "topic: "+topic)
	r.saveScript("orders-by-warehouse", "shipments.star")
	fleettest.Write(t, r.dir, "orders.jsonl", r.block("orders-by-warehouse", "json"))

	want := []string{
		`north {"order":1,"parcel":1,"parcels":2,"items":[{"sku":"A"},{"sku":"C"}]}`,
		`south {"order":1,"parcel":2,"parcels":2,"items":[{"sku":"B"}]}`,
	}
	feed, _ := r.feeder("orders.jsonl", 1, func(id int) (order string) {
		for i := range id % 4 {
			order += fmt.Sprintf(`{"warehouse":"w%d","price":1.50},`, i)
			want = append(want, fmt.Sprintf(`w%d {"order":%d,"parcel":%d,"parcels":%d,"items":[{"price":1.50}]}`, i, id, i+1, id%4))
		}

		return fmt.Sprintf(`{"id":%d,"items":[%s{"digital":true}]}`, id, order)
	})

	r.killWhen(r.start("--follow"), func() error {
		feed(200)
		ends, err := broker.Admin(t).ListEndOffsets(t.Context(), topic)
		if err == nil && ends[topic][0].Offset < 2000 {
			return errors.New("too few messages")
		}

		return err
	})
	feed(200)
	r.run()

	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()

	var got []string
	consumer := broker.Client(t, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	for len(got) < len(want) && ctx.Err() == nil {
		consumer.PollFetches(ctx).EachRecord(func(record *kgo.Record) { got = append(got, fmt.Sprintf("%s %s", record.Key, record.Value)) })
	}

	if !slices.Equal(got, want) {
		t.Errorf("got %d messages, want %d; the first are %q", len(got), len(want), got[:min(len(got), 4)])
	}
}
