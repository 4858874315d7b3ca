//go:build servers

package seeds

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// newKafkaRoute returns a route that reads a topic of its own, and a function that sends records
// to it. Without a group, a route reads only what arrives after its first start. So it has
// already run once.
func newKafkaRoute(t *testing.T, file, name string, env ...string) (r *guideRoute, send func(values ...string)) {
	t.Helper()
	broker := harness.Kafka(t)
	topic := broker.Topic(t, 1)
	key := "MQB__" + strings.ToUpper(strings.ReplaceAll(name, "-", "_")) + "__INPUT__KAFKA__TOPIC="
	r = newRoute(t, file, append(env, "KAFKA="+broker.Addr, key+topic)...)
	r.run()
	return r, func(values ...string) {
		t.Helper()
		for _, value := range values {
			broker.Produce(t, &kgo.Record{Topic: topic, Value: []byte(value)})
		}
	}
}

// A message is processed once, although it is sent three times and the process dies after its
// transaction.
func TestAMessageIsProcessedOnce(t *testing.T) { testProcessedOnce(t, "processed-messages") }

func TestTheOutputRemembersProcessedMessages(t *testing.T) {
	testProcessedOnce(t, "deduplicate-in-output")
}

func testProcessedOnce(t *testing.T, name string) {
	t.Helper()
	database := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, database, readText(t, "processed-messages.sql"))
	r, send := newKafkaRoute(t, name+".yaml", name, "DATABASE_URL="+database)
	message := `{"id":"m1","data":{"item":"book"}}`
	send(message, message)
	r.crash()
	send(message, `{"id":"m2","data":{"item":"pen"}}`)
	r.run()
	got := harness.PostgresValue[string](t, database, "SELECT string_agg(id || ' ' || (data->>'item'), ', ' ORDER BY id) FROM orders")
	expect(t, "orders", got, "m1 book, m2 pen")
}

func TestObjectsAreNamedByTheirOffsets(t *testing.T) {
	server := harness.S3(t)
	bucket := server.NewBucket(t)
	r, send := newKafkaRoute(t, "kafka-to-s3.yaml", "kafka_to_s3", "MQB__KAFKA_TO_S3__OUTPUT__OBJECT_STORE__URL="+server.URL(bucket))
	send("a", "b")
	r.crashAt("part.linked=kill")
	send("c")
	r.run()

	listed, err := server.Client(t, bucket).API.ListObjectsV2(t.Context(), &s3.ListObjectsV2Input{Bucket: &bucket, Prefix: new("part-")})
	fleettest.Must(t, err)
	var offsets []int
	for _, object := range listed.Contents {
		var first, last int
		_, err := fmt.Sscanf(regexp.MustCompile(`\d{20}-\d{20}\.jsonl$`).FindString(*object.Key), "%d-%d", &first, &last)
		fleettest.Must(t, err)
		for ; first <= last; first++ {
			offsets = append(offsets, first)
		}
	}

	expect(t, "offsets", fmt.Sprint(offsets), "[0 1 2]")
}
