//go:build servers

package release

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/Azure/go-amqp"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/eclipse/paho.golang/paho"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/test/harness"
)

// messageLine spells a message of a broker.
func messageLine[V any](destination string, payload []byte, headers map[string]V) string {
	line := destination + " " + string(payload)
	if !json.Valid(payload) {
		line = fmt.Sprintf("%s %q", destination, payload)
	}

	for _, name := range slices.Sorted(maps.Keys(headers)) {
		line += fmt.Sprintf(" %s=%v", name, headers[name])
	}

	return line + "\n"
}

// sendLive sends the records once the route has subscribed, and waits for them.
func (r *trial) sendLive(isSubscribed func() bool, send func()) {
	r.whileRunning = func() {
		r.await("the subscription", isSubscribed)
		send()
		r.awaitLastRecord()
	}
}

func adaptKafka(r *trial, e endpoint) {
	broker, topic := harness.Kafka(r.t), e.name+"."+e.text("topic")
	e.keys["url"], e.keys["topic"] = broker.Addr, topic
	if pattern, ok := strings.CutPrefix(topic, e.name+".^"); ok {
		e.keys["topic"], topic = "^"+e.name+`\.`+pattern, e.name+".shop.orders"
	}

	if e.isSet("consumer_options") {
		r.t.Fatalf("consumer_options may name other servers (list the route in %s)", notRunFile)
	}

	if !strings.Contains(topic, "$") {
		broker.CreateTopic(r.t, topic, 1)
	}

	if !e.isInput {
		r.addOutput("topics", func() string { return topicsText(r.t, broker, e.name) })
		return
	}

	// Without a group, a route skips the existing records. One that runs only once gets a group.
	if e.isSet("group_id") || r.whileRunning != nil || strings.Contains(r.route, `"grpc"`) {
		e.keys["group_id"] = e.name
	}

	var records []*kgo.Record
	for i, record := range jsonRecords() {
		value := []byte(record)
		if strings.Contains(r.route, "schema_registry") {
			value = avroRecord(i)
		} else if strings.Contains(r.route, "debezium") {
			value = debeziumEvent(i)
		}

		records = append(records, &kgo.Record{
			Topic: topic, Key: fmt.Appendf(nil, `{"id":%d}`, i), Value: value, Timestamp: time.Now(), Headers: []kgo.RecordHeader{{Key: "tenant", Value: []byte("north")}},
		})
	}

	if e.isSet("group_id") {
		broker.Produce(r.t, records...)
	} else {
		r.betweenRuns = func() { broker.Produce(r.t, records...) }
	}
}

func topicsText(t *testing.T, broker *harness.KafkaBroker, prefix string) (text string) {
	admin := broker.Admin(t)
	topics, err := admin.ListTopics(t.Context())
	must(t, err)
	for _, topic := range topics.Names() {
		if !strings.HasPrefix(topic, prefix) {
			continue
		}

		harness.Eventually(t, deadline, func() error {
			committed, committedErr := admin.ListCommittedOffsets(t.Context(), topic)
			ends, err := admin.ListEndOffsets(t.Context(), topic)
			if !maps.EqualFunc(committed[topic], ends[topic], func(a, b kadm.ListedOffset) bool { return a.Offset == b.Offset }) {
				return errors.New("a transaction is being committed")
			}

			return errors.Join(committedErr, err)
		})

		records := kafkaServer{broker: broker}.committedRecords(t, topic)
		slices.SortStableFunc(records, func(a, b kafkaRecord) int { return cmp.Compare(a.Partition, b.Partition) })
		for _, record := range records {
			headers := map[string]string{"key": headerText(record.Key)}
			for _, header := range record.Headers {
				headers[header.Key] = headerText(header.Value)
			}

			text += messageLine(topic, record.Value, headers)
		}
	}

	return text
}

// headerText spells what may be a binary message id in hex.
func headerText(value []byte) string {
	if len(value) == 16 {
		return fmt.Sprintf("%x", value)
	}

	return string(value)
}

// marchMicros is a time in March 2024.
const marchMicros = 1709373601123456

func adaptRegistry(r *trial, e endpoint) {
	registry := harness.SchemaRegistry(r.t)
	e.keys["url"] = registry.URL
	registry.Register(r.t, "orders-value", `{"type":"record","name":"Order","fields":[{"name":"id","type":"long"},{"name":"total","type":"double"},
		{"name":"created_at","type":{"type":"long","logicalType":"timestamp-micros"}}]}`)
}

// avroRecord has the schema of adaptRegistry.
func avroRecord(id int) []byte {
	record := binary.AppendVarint(harness.SchemaPrefix(1), int64(id))
	record = binary.LittleEndian.AppendUint64(record, math.Float64bits(float64(id)*70.1))
	return binary.AppendVarint(record, marchMicros)
}

func debeziumEvent(id int) []byte {
	const row = `"type":"struct","optional":true,"fields":[{"field":"id","type":"int64"},{"field":"day","type":"int32","name":"io.debezium.time.Date"},
		{"field":"amount","type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"}},
		{"field":"created_at","type":"int64","name":"io.debezium.time.MicroTimestamp"}]`
	return fmt.Appendf(nil, `{"schema":{"type":"struct","fields":[{"field":"before",%s},{"field":"after",%[1]s}]},"payload":{"op":"c","before":null,
		"after":{"id":%d,"day":19782,"amount":"BOI=","created_at":%d},"source":{"connector":"postgresql","schema":"public","table":"orders"}}}`, row, id, marchMicros)
}

func adaptNATS(r *trial, e endpoint) {
	t, own := r.t, harness.StartNATS(r.t)
	conn, subject := own.Client(t), cmp.Or(e.text("subject"), "a")
	e.keys["url"] = own.URL()
	if !e.isInput {
		arrived := make(chan string, 10*recordCount)
		_, err := conn.Subscribe(subject, func(m *nats.Msg) {
			arrived <- messageLine(m.Subject, m.Data, m.Header)
			if e.isSet("request_reply") {
				_ = m.Respond([]byte("ok")) // the route fails without it
			}
		})
		must(t, errors.Join(err, conn.Flush()))

		r.addOutput("subjects", func() string {
			r.await("all messages", func() bool { return len(arrived) >= recordCount })
			var lines []string
			for len(arrived) > 0 {
				lines = append(lines, <-arrived)
			}

			return sortedLines(lines)
		})
		return
	}

	// A request that finds no subscriber fails at once, and is sent again.
	send := func() {
		for _, record := range jsonRecords() {
			harness.Eventually(t, deadline, func() error {
				_, err := conn.Request(subject, []byte(record), deadline)
				return err
			})
		}
	}

	if e.isSet("no_jetstream") {
		r.whileRunning = send
		return
	}

	streams, err := jetstream.New(conn)
	must(t, err)
	_, err = streams.CreateStream(t.Context(), jetstream.StreamConfig{Name: e.text("stream"), Subjects: []string{subject}})
	must(t, err)
	send()
}

func adaptRedis(r *trial, e endpoint) {
	t, own, stream := r.t, harness.StartRedis(r.t), e.text("stream")
	e.keys["url"] = own.URL()
	send := func() {
		for _, record := range jsonRecords() {
			own.Must(t, "XADD", stream, "*", "payload", record, "tenant", "north")
		}
	}

	switch {
	case !e.isInput:
		r.addOutput("streams", func() (text string) {
			entries, err := own.Must(t, "XRANGE", stream, "-", "+").AsXRange()
			must(t, err)
			for _, entry := range entries {
				text += messageLine(stream, nil, entry.FieldValues)
			}

			return text
		})
	case e.isSet("subscriber_mode"):
		r.sendLive(func() bool {
			clients, _ := own.Must(t, "CLIENT", "LIST").ToString()
			return strings.Contains(clients, "cmd=xread")
		}, send)
	case e.isSet("no_group"):
		send()
	default:
		r.betweenRuns = send
	}
}

// adaptRedisKeys shows the keys of an output. A lookup finds none.
func adaptRedisKeys(r *trial, e endpoint) {
	t, own := r.t, harness.StartRedis(r.t)
	e.keys["url"] = own.URL()
	r.addOutput("keys", func() string {
		prefix, _, _ := strings.Cut(e.text("key"), "$")
		keys, err := own.Must(t, "KEYS", prefix+"*").AsStrSlice()
		must(t, err)

		return sortedLines(lists.Map(keys, func(key string) string {
			value, err := own.Must(t, "GET", key).ToString()
			must(t, err)
			return maskResult(key + " " + value)
		}))
	})
}

func adaptMQTT(r *trial, e endpoint) {
	t, own := r.t, harness.StartMosquitto(r.t, "allow_anonymous true", "log_dest stderr", "log_type all")
	e.keys["url"] = own.URL()
	if e.isInput {
		r.sendLive(func() bool { return strings.Contains(own.Process().Log(), "Sending SUBACK") }, func() {
			messages := lists.Map(jsonRecords(), func(record string) *paho.Publish { return &paho.Publish{Payload: []byte(record)} })
			own.Client(t, "", matchingName(e.text("topic"))).Send(t, messages...)
		})
		return
	}

	client := own.Client(t, "reader", "$marker")
	_, err := client.Subscribe(t.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: "#", QoS: 1}}})
	must(t, err)

	var text string
	r.addOutput("topics", func() string {
		for _, m := range client.Take(t) {
			headers := map[string]any{"qos": m.QoS}
			for _, property := range m.Properties.User {
				headers[property.Key] = property.Value
			}

			text += messageLine(m.Topic, m.Payload, headers)
		}

		return text
	})
}

func adaptAMQP(r *trial, e endpoint) {
	t, shared := r.t, harness.RabbitMQ(r.t)
	e.keys["url"], e.keys["queue"] = shared.URL(), e.name
	channel, arguments := shared.Channel(t), amqp091.Table{}
	if !e.isInput {
		r.addOutput("queue", func() (text string) {
			for {
				m, ok, err := channel.Get(e.name, true)
				if must(t, err); !ok {
					return text
				}

				text += messageLine(fmt.Sprint("mode ", m.DeliveryMode, " id ", m.MessageId), m.Body, m.Headers)
			}
		})
		return
	}

	if e.isSet("stream") {
		arguments["x-queue-type"] = "stream"
	}

	_, err := channel.QueueDeclare(e.name, true, false, false, false, arguments)
	must(t, errors.Join(err, channel.Confirm(false)))
	for _, record := range jsonRecords() {
		confirmation, err := channel.PublishWithDeferredConfirm("", e.name, true, false, amqp091.Publishing{Body: []byte(record)})
		must(t, err)
		confirmation.Wait()
	}
}

func adaptSQS(r *trial, e endpoint) {
	t, shared, suffix := r.t, harness.SQS(r.t), filepath.Ext(e.text("queue_url"))
	attributes := map[string]string{}
	if suffix == ".fifo" {
		attributes["FifoQueue"] = "true"
	}

	queue := shared.NewQueue(t, suffix, attributes)
	maps.Copy(e.keys, object{"queue_url": queue, "endpoint_url": shared.URL(), "region": "us-east-1", "access_key": anySecret, "secret_key": anySecret})
	if e.isInput {
		for _, record := range jsonRecords() {
			_, err := shared.Queues().SendMessage(t.Context(), &sqs.SendMessageInput{QueueUrl: &queue, MessageBody: &record})
			must(t, err)
		}

		return
	}

	r.addOutput("queue", func() string {
		answer, err := shared.Queues().ReceiveMessage(t.Context(), &sqs.ReceiveMessageInput{QueueUrl: &queue, MaxNumberOfMessages: 10, MessageAttributeNames: []string{"All"}})
		must(t, err)

		var lines []string
		for _, m := range answer.Messages {
			lines = append(lines, fmt.Sprintf("%s %s", *m.Body, toJSON(t, m.MessageAttributes)))
		}

		return sortedLines(lines)
	})
}

func adaptIBMMQ(r *trial, e endpoint) {
	t, shared := r.t, harness.Artemis(r.t)
	e.keys["url"], e.keys["queue"] = shared.Addr, e.name
	shared.Manage(t, "createQueue", fmt.Sprintf(`{"name":%q,"address":%[1]q,"routing-type":"ANYCAST","durable":true,"auto-create-address":true}`, e.name))
	if e.isInput {
		sender, err := shared.Session(t).NewSender(t.Context(), e.name, nil)
		must(t, err)
		for _, record := range jsonRecords() {
			must(t, sender.Send(t.Context(), amqp.NewMessage([]byte(record)), nil))
		}

		return
	}

	r.addOutput("queue", func() (text string) {
		receiver, err := shared.Session(t).NewReceiver(t.Context(), e.name, &amqp.ReceiverOptions{Credit: 10 * recordCount})
		must(t, err)
		for range shared.Count(t, e.name) {
			m, err := receiver.Receive(t.Context(), nil)
			must(t, err)
			text += messageLine(fmt.Sprint(m.Value), m.GetData(), m.ApplicationProperties)
		}

		return text
	})
}
