//go:build servers

package aws_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sns"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

// randomMessage returns message n. SQS has no null or empty values and no repeated names, but values repeat.
// TestAnAttributeWithANameOfMqbIsCounted and TestAReusedDeduplicationIDLosesNoMessage pin what it leaves out.
func randomMessage(random *rand.Rand, n int, isFIFO bool) *sqs.SendMessageInput {
	pick := func(from ...string) string { return from[random.IntN(len(from))] }
	m := &sqs.SendMessageInput{
		MessageBody:       aws.String(fmt.Sprint(n, pick("", " ", "\r\n\t", "ä\U0001F600", `{"a":null}<&>`, "AAAA"))),
		MessageAttributes: map[string]types.MessageAttributeValue{},
	}

	names := append(strings.Fields("a A b.c d-e f_g 1 content-type aws_binary_encoded mqb_metadata mqb.id traceparent"), route.MessageIDKey)
	for _, k := range random.Perm(len(names))[:random.IntN(11)] {
		value := types.MessageAttributeValue{DataType: aws.String(pick("String", "String.json", "Number", "Number.float", "Binary", "Binary.png"))}
		switch (*value.DataType)[0] {
		case 'S':
			value.StringValue = aws.String(pick("true", " ", "null", `{"x":"y"}`, "007", "ö\n") + strings.Repeat("-", n%2))
		case 'N':
			value.StringValue = aws.String(pick("0", "-1.5", "12345678901234567890123456789012345678"))
		default:
			value.BinaryValue = []byte(pick("\x00", "text", "\xff\xfe\x00", "0123456789abcde\xff"))
		}

		m.MessageAttributes[names[k]] = value
	}

	if random.IntN(2) == 0 {
		trace := fmt.Sprintf("Root=1-%08x-%024x;Sampled=1", random.Uint32(), random.Uint64())
		m.MessageSystemAttributes = map[string]types.MessageSystemAttributeValue{"AWSTraceHeader": {DataType: aws.String("String"), StringValue: &trace}}
	}

	if isFIFO {
		m.MessageGroupId, m.MessageDeduplicationId = aws.String(pick("a", "b#1", "orders", "{~}")), aws.String(fmt.Sprint("d/", n))
	}

	return m
}

// fieldsOf returns all that a sender chooses, by group and in its order. Without groups, the order doesn't count.
func fieldsOf(messages []types.Message) map[string][]any {
	fields := map[string][]any{}
	for _, m := range messages {
		group, ok := m.Attributes["MessageGroupId"]
		if !ok {
			group = *m.Body
		}

		fields[group] = append(fields[group], *m.Body, m.MessageAttributes, m.Attributes["MessageDeduplicationId"], m.Attributes["AWSTraceHeader"])
	}

	return fields
}

func newFaithfulPartition(t *testing.T) *runs.Partition {
	p := runs.NewPartition(t)
	p.Claim.Spec.FaithfulCopy, p.Claim.Dropped = true, new(connectors.DroppedFields)
	return p
}

// copyMessages copies n messages, and returns what was dropped.
func copyMessages(t *testing.T, input, output string, n int) map[string]int64 {
	t.Helper()
	p := newFaithfulPartition(t)
	reader, writer := p.Open(runs.Source(t, input)), p.Writer(runs.Sink(t, output))
	defer reader.Close()

	for n > 0 {
		batch, err := reader.Read(p.Timeout())
		if err == nil {
			err = writer.Write(p.Timeout(), batch, 0, batch.Len())
		}

		if err == nil {
			err = reader.Settle(p.Timeout(), batch.End)
		}

		if err != nil {
			t.Fatal(err)
		}

		n -= batch.Len()
		batch.Release()
	}

	return p.Claim.Dropped.Counts()
}

// sendRandom sends the same n messages to each queue.
func sendRandom(n int, queues ...*queue) {
	random := rand.New(rand.NewPCG(26, 0))
	for i := range n {
		m := randomMessage(random, i, strings.HasSuffix(queues[0].url, ".fifo"))
		for _, q := range queues {
			m.QueueUrl = &q.url
			if _, err := q.client.SendMessage(q.Context(), m); err != nil {
				q.Fatal(err)
			}
		}
	}
}

const copyDeduplicationID = `message_deduplication_id: "${metadata:mqb.src.copy.aws.deduplication_id}"`

//tier:soak standard
func TestAFaithfulCopyKeepsAllFields(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	for name, attributes := range map[string]map[string]string{"standard": nil, "FIFO": fifo} {
		t.Run(name, func(t *testing.T) {
			const count = 100
			original, from, to := newQueue(t, server, attributes), newQueue(t, server, attributes), newQueue(t, server, attributes)
			sendRandom(count, original, from)

			output := to.keys(server.Addr)
			if attributes != nil {
				output = with(output, copyDeduplicationID)
			}

			if dropped := copyMessages(t, from.keys(server.Addr), output, count); dropped != nil {
				t.Errorf("dropped: %v", dropped)
			}

			sent := original.take()
			got, want := fieldsOf(to.take()), fieldsOf(sent)
			if len(sent) != count || len(got) != len(want) || !strings.Contains(fmt.Sprint(want), "Root=1-") {
				t.Fatalf("%d messages were sent, in %d groups, and %d groups arrived", len(sent), len(want), len(got))
			}

			for group := range want {
				if !reflect.DeepEqual(got[group], want[group]) {
					t.Errorf("%q is\n%+v, want\n%+v", group, got[group], want[group])
				}
			}
		})
	}
}

func TestAFaithfulCopyCountsWhatAQueueHasNoPlaceFor(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	queue, p := newQueue(t, server, nil), newFaithfulPartition(t)

	batch := runs.Batch("a")
	batch.SetKey([]byte("not a group"))
	for _, pair := range [][2]string{
		{"twice", "1"}, {"twice", "2"}, {"empty", ""}, {"a:b", "x"}, {"bytes", "\xff"}, {"edited", "no number"}, {faithful.Priority, "1"},
		{faithful.Prefix + "aws.attribute_types", `{"edited":"Number"}`}, {faithful.Prefix + "aws.deduplication_id", "d"},
	} {
		batch.AddText(pair[0], pair[1])
	}

	if err := p.Writer(runs.Sink(t, queue.keys(server.Addr))).Write(t.Context(), batch, 0, 1); err != nil {
		t.Fatal(err)
	}

	got := map[string]string{}
	for name, value := range queue.take()[0].MessageAttributes {
		got[name] = *value.DataType + " " + aws.ToString(value.StringValue) + string(value.BinaryValue)
	}

	if !maps.Equal(got, map[string]string{"twice": "String 1", "bytes": "Binary \xff", "edited": "String no number"}) {
		t.Errorf("%q", got)
	}

	want := map[string]int64{"key": 1, "twice": 1, "empty": 1, "a:b": 1, "priority": 1, "aws.attribute_types": 1, "aws.deduplication_id": 1}
	if dropped := p.Claim.Dropped.Counts(); !maps.Equal(dropped, want) {
		t.Errorf("dropped: %v", dropped)
	}
}

func TestAFaithfulCopyFromAFIFOQueueToAStandardQueue(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	from, to := newQueue(t, server, fifo), newQueue(t, server, nil)
	sendRandom(1, from)

	dropped := copyMessages(t, from.keys(server.Addr), to.keys(server.Addr), 1)
	if got := to.take(); len(got) != 1 || got[0].Attributes["MessageGroupId"] == "" || !maps.Equal(dropped, map[string]int64{"aws.deduplication_id": 1}) {
		t.Errorf("%+v, dropped: %v", got, dropped)
	}
}

// Hazard: a producer uses an id again after five minutes, and the copy of its backlog is faster than that.
func TestAReusedDeduplicationIDLosesNoMessage(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	queue, p := newQueue(t, server, fifo), newFaithfulPartition(t)

	for _, id := range []string{"a", "b", "a", "b"} { // each is delivered twice, always after a restart
		batch := runs.Batch(id)
		batch.AddText(route.SourcePrefix+"aws_message_id", id)
		batch.AddText(route.MessageIDKey, "heartbeat")
		batch.AddText(faithful.Prefix+"aws.deduplication_id", "heartbeat")
		if err := p.Writer(runs.Sink(t, queue.keys(server.Addr))).Write(t.Context(), batch, 0, 1); err != nil {
			t.Fatal(err)
		}
	}

	if got := bodies(queue.take()); strings.Join(got, "") != "ab" || p.Claim.Dropped.Counts()["aws.deduplication_id"] != 4 {
		t.Errorf("%q, dropped: %v", got, p.Claim.Dropped.Counts())
	}
}

//tier:soak
func TestAFaithfulCopyToATopicThatARecordNames(t *testing.T) {
	t.Parallel()
	server, sqsServer := harness.SNS(t), harness.SQS(t)
	from, subscriber := newQueue(t, sqsServer, fifo), newQueue(t, server, fifo)
	topic, err := server.Topics().CreateTopic(t.Context(), &sns.CreateTopicInput{Name: aws.String("copy-eu.fifo"), Attributes: map[string]string{"FifoTopic": "true"}})
	if err != nil {
		t.Fatal(err)
	}

	// Without raw delivery, since moto fails at that with binary attributes.
	if _, err := server.Topics().Subscribe(t.Context(), &sns.SubscribeInput{TopicArn: topic.TopicArn, Protocol: aws.String("sqs"), Endpoint: aws.String(subscriber.arn())}); err != nil {
		t.Fatal(err)
	}

	attributes := map[string]types.MessageAttributeValue{
		"to":    {DataType: aws.String("String"), StringValue: aws.String("eu")},
		"count": {DataType: aws.String("Number"), StringValue: aws.String("7")},
		"bytes": {DataType: aws.String("Binary"), BinaryValue: []byte{0, 255}},
	}
	if _, err := from.client.SendMessage(t.Context(), &sqs.SendMessageInput{
		QueueUrl: &from.url, MessageBody: aws.String("body"), MessageAttributes: attributes, MessageGroupId: aws.String("g"), MessageDeduplicationId: aws.String("d"),
		MessageSystemAttributes: map[string]types.MessageSystemAttributeValue{"AWSTraceHeader": {DataType: aws.String("String"), StringValue: aws.String("Root=1")}},
	}); err != nil {
		t.Fatal(err)
	}

	output := fmt.Sprintf("aws: {topic_arn: %q, endpoint_url: %q, access_key: test, secret_key: hunter2}", strings.Replace(*topic.TopicArn, "-eu.", "-${metadata:to}.", 1), server.URL())
	if dropped := copyMessages(t, from.keys(sqsServer.Addr), with(output, copyDeduplicationID), 1); !maps.Equal(dropped, map[string]int64{"aws.trace_header": 1}) {
		t.Errorf("dropped: %v", dropped)
	}

	var notification struct {
		Message           string
		MessageAttributes map[string]struct{ Type, Value string }
	}
	got := subscriber.take()
	if len(got) != 1 || json.Unmarshal([]byte(*got[0].Body), &notification) != nil {
		t.Fatalf("%q", bodies(got))
	}

	const want = "{body map[bytes:{Binary AP8=} count:{Number 7} to:{String eu}]} g d"
	if fields := fmt.Sprintf("%v %s %s", notification, got[0].Attributes["MessageGroupId"], got[0].Attributes["MessageDeduplicationId"]); fields != want {
		t.Error(fields)
	}
}
