//go:build servers

package aws_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sns"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

// No test server checks credentials and permissions as AWS does.
func TestRefusalsOfAWSSayWhatToDo(t *testing.T) {
	t.Parallel()
	var code atomic.Value
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/x-amz-json-1.0")
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, `{"__type":"com.amazon.coral.service#%s","message":"No."}`, code.Load())
	}))
	t.Cleanup(server.Close)
	keys := fmt.Sprintf("aws: {queue_url: %q, access_key: mqb, secret_key: hunter2}", server.URL+"/123456789012/orders")
	for refusal, want := range map[string]string{
		"InvalidClientTokenId":        "(check access_key, secret_key",
		"UnrecognizedClientException": "(check access_key, secret_key",
		"SignatureDoesNotMatch":       "(check access_key, secret_key",
		"ExpiredTokenException":       "(renew session_token",
		"QueueDoesNotExist":           "(create it",
	} {
		code.Store(refusal)
		runs.WantRetry(t, runs.Source(t, keys).Check(t.Context()), "/orders: No ["+refusal+"] "+want)
	}

	// Somebody who may only write can't look for the queue.
	code.Store("AccessDeniedException")
	writer := runs.NewPartition(t).Writer(runs.Sink(t, keys))
	runs.WantRetry(t, writer.Write(t.Context(), runs.Batch("a", "b"), 0, 2), "write to queue", "(allow the identity of the route this action")
}

func TestANodeWithoutAnIdentitySaysSo(t *testing.T) {
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_PROFILE", "AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"} {
		t.Setenv(name, "")
	}

	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_CONFIG_FILE", t.TempDir()+"/none")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", t.TempDir()+"/none")
	err := runs.Source(t, `aws: {queue_url: "`+account+`a"}`).Check(t.Context())
	runs.WantRetry(t, err, "the node has no AWS identity", "(set access_key and secret_key, or AWS_ACCESS_KEY_ID")
}

// Hazard: credentials that exist but don't work looked like missing ones.
func TestAnIdentityThatDoesNotWorkSaysWhy(t *testing.T) {
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_PROFILE"} {
		t.Setenv(name, "")
	}

	t.Setenv("AWS_CONFIG_FILE", t.TempDir()+"/none")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", t.TempDir()+"/none")
	t.Setenv("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/mqb")
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", "/missing/token")
	err := runs.Source(t, `aws: {queue_url: "`+account+`a"}`).Check(t.Context())
	runs.WantRetry(t, err, "the node has no AWS identity: ", "/missing/token")
}

// Hazard: the SDK reads the credentials file once, so the route kept using a key that had expired.
func TestARotatedKeyOfTheNodeIsReadAgain(t *testing.T) {
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_PROFILE"} {
		t.Setenv(name, "")
	}

	file := t.TempDir() + "/credentials"
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	setKey := func(id string) {
		if err := os.WriteFile(file, []byte("[default]\naws_secret_access_key=hunter2\naws_access_key_id="+id+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.Header.Get("Authorization"), "Credential=new/") {
			http.Error(w, `{"__type":"ExpiredToken","message":"No."}`, http.StatusForbidden)
		}
	}))
	defer server.Close()

	setKey("old")
	source := runs.Source(t, fmt.Sprintf("aws: {queue_url: %q}", server.URL+"/123456789012/orders"))
	runs.WantRetry(t, source.Check(t.Context()), "ExpiredToken")

	setKey("new")
	if err := source.Check(t.Context()); err != nil {
		t.Error(err)
	}
}

// Hazard: a message whose write takes longer than the visibility timeout is delivered again, and
// messages are received so often that the queue moves them to its dead-letter queue.
func TestMessagesStayWithTheRouteWhileItWorksOrFails(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	letters := newQueue(t, server, nil)
	queue := newQueue(t, server, map[string]string{"VisibilityTimeout": "4", "RedrivePolicy": fmt.Sprintf(`{"deadLetterTargetArn":%q,"maxReceiveCount":"1"}`, letters.arn())})
	queue.send("a", "b", "c")
	source, p := runs.Source(t, queue.keys(server.Addr)), runs.NewPartition(t)
	deadline := time.Now().Add(5 * time.Second)
	for time.Now().Before(deadline) {
		reader := p.Open(source)
		got, err := p.Read(reader, 3, 0)
		if slices.Sort(got); err != nil || strings.Join(got, "") != "abc" {
			t.Fatalf("%q, %v", got, err)
		}

		if more := queue.take(); len(more) > 0 {
			t.Fatalf("another consumer got %q", bodies(more))
		}

		_ = reader.Close()
	}

	reader := p.Open(source)
	if _, err := p.Read(reader, 3, 3); err != nil {
		t.Fatal(err)
	}

	_ = reader.Close()
	if n := queue.count() + letters.count(); n != 0 {
		t.Errorf("%d messages are left", n)
	}
}

func (q *queue) attribute(name types.QueueAttributeName) string {
	q.Helper()
	found, err := q.client.GetQueueAttributes(q.Context(), &sqs.GetQueueAttributesInput{QueueUrl: &q.url, AttributeNames: []types.QueueAttributeName{types.QueueAttributeNameAll}})
	if err != nil {
		q.Fatal(err)
	}

	return found.Attributes[string(name)]
}

func (q *queue) arn() string { return q.attribute(types.QueueAttributeNameQueueArn) }

// count returns how many messages the queue has, hidden or not.
func (q *queue) count() (n int) {
	for _, name := range []types.QueueAttributeName{types.QueueAttributeNameApproximateNumberOfMessages, types.QueueAttributeNameApproximateNumberOfMessagesNotVisible} {
		var more int
		if _, err := fmt.Sscan(q.attribute(name), &more); err != nil {
			q.Fatal(err)
		}

		n += more
	}

	return n
}

func TestADeletedQueueIsNamedAndReadAgainOnceItExists(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	queue := newQueue(t, server, nil)
	source, sink, p := runs.Source(t, queue.keys(server.Addr)), runs.Sink(t, queue.keys(server.Addr)), runs.NewPartition(t)
	reader, writer := p.Open(source), p.Writer(sink)
	if _, err := queue.client.DeleteQueue(t.Context(), &sqs.DeleteQueueInput{QueueUrl: &queue.url}); err != nil {
		t.Fatal(err)
	}

	// A request that waits for messages isn't answered any more.
	harness.Eventually(t, 40*time.Second, func() error {
		_, err := p.Read(reader, 1, 0)
		if runs.WantRetry(t, err, "route orders: aws: read "+queue.url); strings.Contains(err.Error(), "(create it, or correct its address") {
			return nil
		}

		return err
	})
	runs.WantRetry(t, writer.Write(p.Timeout(), runs.Batch("a"), 0, 1), "route orders: aws: write to queue "+queue.url, "(create it")
	runs.WantRetry(t, sink.Check(p.Timeout()), "find queue "+queue.url, "(create it")
	_ = reader.Close()

	name := queue.url[strings.LastIndexByte(queue.url, '/')+1:]
	if _, err := queue.client.CreateQueue(t.Context(), &sqs.CreateQueueInput{QueueName: &name}); err != nil {
		t.Fatal(err)
	}

	reader = p.Open(source)
	defer reader.Close()
	if err := writer.Write(p.Timeout(), runs.Batch("a"), 0, 1); err != nil {
		t.Fatal(err)
	}

	if _, err := p.Read(reader, 1, 1); err != nil {
		t.Fatal(err)
	}
}

// Hazard: AWS answers a request with success although single messages of it failed, or refuses all
// messages because of one.
func TestAMessageThatIsRefusedDoesNotTakeOthersWithIt(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	queue := newQueue(t, server, nil)
	large := strings.Repeat("x", 2<<20)
	writer := runs.NewPartition(t).Writer(runs.Sink(t, queue.keys(server.Addr)))
	batch := runs.Batch("a", large, "b", "", "\x00", "c")
	err := writer.Write(t.Context(), batch, 0, batch.Len())
	rows, ok := err.(*connectors.RowsError)
	if !ok || len(rows.Rows) != 3 {
		t.Fatalf("%v", err)
	}

	for i, want := range []struct {
		row  int
		says string
	}{{1, "write to queue"}, {3, "the payload is empty"}, {4, "(set binary_payload_mode: true)"}} {
		if row := rows.Rows[i]; row.Index != want.row || connectors.Classify(row.Err) != connectors.ClassData || !strings.Contains(row.Err.Error(), want.says) {
			t.Errorf("row %d: %v", row.Index, row.Err)
		}

		t.Log(rows.Rows[i].Err)
	}

	got := bodies(queue.take())
	if slices.Sort(got); strings.Join(got, "") != "abc" {
		t.Errorf("%q", got)
	}
}

// Hazard: the requests of a batch are larger than AWS allows.
func TestLargeMessagesAreSpreadOverRequests(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	queue := newQueue(t, server, nil)
	payloads := make([]string, 12)
	for i := range payloads {
		payloads[i] = strings.Repeat(string(rune('a'+i)), 100_000)
	}

	if err := runs.NewPartition(t).Write(runs.Sink(t, queue.keys(server.Addr)), payloads...); err != nil {
		t.Fatal(err)
	}

	got := bodies(queue.take())
	if slices.Sort(got); !slices.Equal(got, payloads) {
		t.Errorf("%d messages", len(got))
	}
}

func TestBinaryPayloadsAndAllMetadataArrive(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	queue := newQueue(t, server, nil)
	batch, want := runs.Batch("\x00\xff"), map[string]string{"": "no name", "empty": "", "http:header": "x", "AWS.trace": "1", "mqb.id": "order-1"}
	for i := range 12 {
		want[fmt.Sprint("n", i)] = fmt.Sprint(i)
	}

	batch.AddMeta(route.SourcePrefix+"kafka_topic", []byte("an earlier hop"))
	batch.AddText("binary", "\xff") // left out instead of damaged
	for name, value := range want {
		batch.AddMeta(name, []byte(value))
	}

	keys := strings.Replace(queue.keys(server.Addr), "}", ", binary_payload_mode: true}", 1)
	p := runs.NewPartition(t)
	if err := p.Writer(runs.Sink(t, keys)).Write(t.Context(), batch, 0, 1); err != nil {
		t.Fatal(err)
	}

	reader := p.Open(runs.Source(t, queue.keys(server.Addr)))
	defer reader.Close()
	got, err := reader.Read(p.Timeout())
	if err != nil {
		t.Fatal(err)
	}

	if string(got.Payload(0)) != "\x00\xff" || got.MetaLen(0) != len(want)+1 {
		t.Errorf("%q with %d metadata", got.Payload(0), got.MetaLen(0))
	}

	for name, value := range want {
		if text, ok := got.Meta(0, name); !ok || string(text) != value {
			t.Errorf("%s is %q, want %q", name, text, value)
		}
	}
}

func TestAMessageWhoseAnswerIsLostIsRecognized(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	for _, attributes := range []map[string]string{nil, fifo} {
		queue, proxy := newQueue(t, server, attributes), harness.NewProxy(t, server.Addr)
		writer := runs.NewPartition(t).Writer(runs.Sink(t, queue.keys(proxy.Addr)))
		proxy.LoseReply(func(chunk []byte) bool { return bytes.Contains(chunk, []byte("precious")) })
		if err := writer.Write(t.Context(), runs.Batch("precious"), 0, 1); err != nil {
			t.Fatal(err)
		}

		ids := map[string]int{}
		got := queue.take()
		for _, m := range got {
			ids[aws.ToString(m.MessageAttributes[route.MessageIDKey].StringValue)]++
		}

		if want := 2 - len(attributes); len(got) != want || len(ids) != 1 || ids[""] > 0 {
			t.Errorf("%s has %d messages with the ids %v", queue.url, len(got), ids)
		}
	}
}

// Hazard: a message is sent again after this node has lost its lease.
func TestTheGateIsCheckedBeforeEachAttempt(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	queue, proxy := newQueue(t, server, nil), harness.NewProxy(t, server.Addr)
	p, checks := runs.NewPartition(t), 0
	p.Claim.Gate = func() error {
		if checks++; checks > 1 {
			return connectors.ErrGateClosed
		}

		return nil
	}
	writer := p.Writer(runs.Sink(t, queue.keys(proxy.Addr)))
	proxy.LoseReply(func(chunk []byte) bool { return bytes.Contains(chunk, []byte("precious")) })
	if err := writer.Write(t.Context(), runs.Batch("precious"), 0, 1); connectors.Classify(err) != connectors.ClassSuspended {
		t.Error(err)
	}

	if n := len(queue.take()); n != 1 {
		t.Errorf("%d messages", n)
	}
}

func TestAServerThatIsAwaySaysSo(t *testing.T) {
	t.Parallel()
	queue := newQueue(t, harness.SQS(t), nil)
	address := fmt.Sprint("127.0.0.1:", harness.FreePort(t))
	runs.WantRetry(t, runs.Source(t, queue.keys(address)).Check(t.Context()), "find queue "+queue.url, "connection refused")
}

// Hazard: a FIFO queue mixes up the messages of a group.
func TestAFIFOQueueKeepsTheOrderOfEachGroup(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	queue := newQueue(t, server, fifo)
	keys := strings.Replace(queue.keys(server.Addr), "}", `, message_group_id: "${payload:customer}"}`, 1)
	var payloads []string
	for i := range 60 {
		payloads = append(payloads, fmt.Sprintf(`{"n":%d,"customer":"c%d"}`, i, i%3))
	}

	if err := runs.NewPartition(t).Write(runs.Sink(t, keys), append(payloads, `{"customer":"ä ö"}`, "x")...); err != nil {
		t.Fatal(err)
	}

	groups := map[string]string{}
	for _, m := range queue.take() {
		groups[m.Attributes["MessageGroupId"]] += *m.Body
	}

	for i := range 3 {
		want := ""
		for n := i; n < 60; n += 3 {
			want += payloads[n]
		}

		if got := groups[fmt.Sprint("c", i)]; got != want {
			t.Errorf("customer %d: %s", i, got)
		}
	}

	if len(groups) != 5 || groups["orders"] != "x" {
		t.Errorf("%v", groups)
	}
}

//tier:soak
func TestATopicPassesMessagesToItsQueues(t *testing.T) {
	t.Parallel()
	server := harness.SNS(t)
	topics := server.Topics()

	// Moto can give one message to two concurrent requests, so it gets one request at a time.
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: server.Addr})
	proxy.Transport, proxy.ErrorLog = &http.Transport{MaxConnsPerHost: 1, DisableKeepAlives: true}, log.New(io.Discard, "", 0)
	front := httptest.NewServer(proxy)
	defer front.Close()

	for name, attributes := range map[string]map[string]string{"events": nil, "events.fifo": {"FifoTopic": "true"}} {
		topic, err := topics.CreateTopic(t.Context(), &sns.CreateTopicInput{Name: &name, Attributes: attributes})
		if err != nil {
			t.Fatal(err)
		}

		queue, keys := newQueue(t, server, nil), ""
		if attributes != nil {
			// A FIFO queue holds back the rest of a group until its first messages are deleted.
			queue, keys = newQueue(t, server, fifo), `, message_group_id: "${payload:n}"`
		}

		if _, err := topics.Subscribe(t.Context(), &sns.SubscribeInput{
			TopicArn: topic.TopicArn, Protocol: aws.String("sqs"), Endpoint: aws.String(queue.arn()), Attributes: map[string]string{"RawMessageDelivery": "true"},
		}); err != nil {
			t.Fatal(err)
		}

		p := runs.NewPartition(t)
		sink := runs.Sink(t, fmt.Sprintf("aws: {topic_arn: %q, endpoint_url: %q, access_key: test, secret_key: hunter2%s}", *topic.TopicArn, front.URL, keys))
		var payloads []string
		for i := range 25 {
			payloads = append(payloads, fmt.Sprintf(`{"n":"%02d"}`, i))
		}

		writes := 1 + len(attributes) // A FIFO topic drops repeats.
		for range writes {
			if err := p.Write(sink, payloads...); err != nil {
				t.Fatal(err)
			}
		}

		reader := p.Open(runs.Source(t, queue.keys(front.Listener.Addr().String())))
		got, err := p.Read(reader, len(payloads), len(payloads))
		if slices.Sort(got); err != nil || !slices.Equal(got, payloads) {
			t.Errorf("%s: %q, %v", name, got, err)
		}

		_ = reader.Close()
		if n := queue.count(); n > 0 {
			t.Errorf("%s: %d messages more", name, n)
		}

		if _, err := topics.DeleteTopic(t.Context(), &sns.DeleteTopicInput{TopicArn: topic.TopicArn}); err != nil {
			t.Fatal(err)
		}

		runs.WantRetry(t, sink.Check(t.Context()), "find topic "+*topic.TopicArn, "(create it")
	}
}

// Hazard: a drain succeeds although a consumer that died still hides messages.
func TestADrainWaitsForTheMessagesOfADeadConsumer(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	queue, p := newQueue(t, server, map[string]string{"VisibilityTimeout": "4"}), runs.NewPartition(t)
	queue.send("a", "b")
	// Longer than the queue's timeout, as if the last request of that consumer had hidden it again.
	if _, err := queue.client.ReceiveMessage(t.Context(), &sqs.ReceiveMessageInput{QueueUrl: &queue.url, VisibilityTimeout: 9}); err != nil {
		t.Fatal(err)
	}

	p.Claim.Spec.ExitOnEmpty = true
	reader := p.Open(runs.Source(t, queue.keys(server.Addr)))
	defer reader.Close()
	got, err := p.Read(reader, 2, 2)
	if slices.Sort(got); err != nil || strings.Join(got, "") != "ab" {
		t.Fatalf("%q, %v", got, err)
	}

	if _, err := reader.Read(p.Timeout()); !errors.Is(err, connectors.ErrEndOfInput) {
		t.Error(err)
	}
}

// newFront returns the address of a proxy for the server. answer may answer a request itself, and
// reports whether it did.
func newFront(t *testing.T, server *harness.AWSServer, answer func(operation string, w http.ResponseWriter) bool) string {
	t.Helper()
	target, err := url.Parse(server.URL())
	if err != nil {
		t.Fatal(err)
	}

	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.ErrorLog = log.New(io.Discard, "", 0) // requests that a stop has ended
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !answer(strings.TrimPrefix(r.Header.Get("X-Amz-Target"), "AmazonSQS."), w) {
			proxy.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(front.Close)
	return front.Listener.Addr().String()
}

// Hazard: a consumer gets no more than ten messages per round trip.
func TestABacklogIsReceivedWithConcurrentRequests(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	queue, p := newQueue(t, server, nil), runs.NewPartition(t)
	queue.send(slices.Repeat([]string{"a"}, 50)...)

	// From the second request on, each waits for another one.
	var requests atomic.Int64
	var areConcurrent atomic.Bool
	pair := make(chan struct{})
	front := newFront(t, server, func(operation string, _ http.ResponseWriter) bool {
		if operation != "ReceiveMessage" || requests.Add(1) == 1 || areConcurrent.Load() {
			return false
		}

		select {
		case pair <- struct{}{}:
			areConcurrent.Store(true)
		case <-pair:
		case <-t.Context().Done():
		}

		return false
	})

	reader := p.Open(runs.Source(t, queue.keys(front)))
	defer reader.Close()
	if _, err := p.Read(reader, 50, 50); err != nil {
		t.Errorf("%v after %d requests", err, requests.Load())
	}
}

// Hazard: a drain succeeds although it could not find out whether messages are left.
func TestADrainThatMayNotCountMessagesWaitsForThem(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	queue, p := newQueue(t, server, map[string]string{"VisibilityTimeout": "4"}), runs.NewPartition(t)
	queue.send("a", "b")
	if _, err := queue.client.ReceiveMessage(t.Context(), &sqs.ReceiveMessageInput{QueueUrl: &queue.url}); err != nil {
		t.Fatal(err)
	}

	var counts atomic.Int64
	var refusal atomic.Value
	refusal.Store("AccessDeniedException")
	front := newFront(t, server, func(operation string, w http.ResponseWriter) bool {
		if operation != "GetQueueAttributes" || counts.Add(1) == 1 { // the first asks for the timeout
			return false
		}

		w.Header().Set("Content-Type", "application/x-amz-json-1.0")
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, `{"__type":"%s","message":"No."}`, refusal.Load())
		return true
	})

	p.Claim.Spec.ExitOnEmpty = true
	source := runs.Source(t, queue.keys(front))
	reader := p.Open(source)
	got, err := p.Read(reader, 2, 2)
	if slices.Sort(got); err != nil || strings.Join(got, "") != "ab" {
		t.Fatalf("%q, %v", got, err)
	}

	if _, err := reader.Read(p.Timeout()); !errors.Is(err, connectors.ErrEndOfInput) {
		t.Error(err)
	}

	_ = reader.Close()
	refusal.Store("ExpiredTokenException")
	counts.Store(0)
	reader = p.Open(source)
	defer reader.Close()
	_, err = reader.Read(p.Timeout())
	runs.WantRetry(t, err, "(renew session_token")
}

// Hazard: large messages of a fast queue fill the memory while the output is slow.
//
//tier:soak
func TestTheMessagesThatWaitForTheOutputAreLimitedInBytes(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	queue, p := newQueue(t, server, nil), runs.NewPartition(t)
	const messages = 60
	sink, large := runs.Sink(t, queue.keys(server.Addr)), strings.Repeat("x", 200_000)
	for range messages / 10 {
		if err := p.Write(sink, slices.Repeat([]string{large}, 10)...); err != nil {
			t.Fatal(err)
		}
	}

	reader := p.Open(runs.Source(t, queue.keys(server.Addr)))
	defer reader.Close()
	ctx, cancel := context.WithCancel(p.Timeout())
	defer cancel()
	read, last := 0, message.Position{}
	for {
		batch, err := reader.Read(ctx)
		if err != nil {
			break
		}

		if read == 0 {
			time.AfterFunc(5*time.Second, cancel) // for the messages that must not come
		}

		read += batch.Len()
		last = batch.End
		batch.Release()
	}

	if read == 0 || read == messages {
		t.Fatalf("%d messages were received before one was written", read)
	}

	if err := reader.Settle(p.Timeout(), last); err != nil {
		t.Fatal(err)
	}

	if _, err := p.Read(reader, 1, 1); err != nil {
		t.Error(err)
	}
}

// ElasticMQ has no limits and no users, so a proxy gives the answers of AWS.
func TestTroubleWithAWSIsNamedAndPasses(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	for code, says := range map[string]string{
		"Disconnect": "connection lost", "InvalidClientTokenId": "(check access_key", "OverLimit": "(too many messages", "RequestThrottled": "raise the quota",
	} {
		t.Run(code, func(t *testing.T) {
			t.Parallel()
			var isOver atomic.Bool
			front := newFront(t, server, func(operation string, w http.ResponseWriter) bool {
				if isOver.Load() || operation == "GetQueueAttributes" {
					return false
				}

				if code == "Disconnect" {
					panic(http.ErrAbortHandler)
				}

				http.Error(w, `{"__type":"`+code+`","message":"No."}`, http.StatusBadRequest)
				return true
			})
			keys, p := newQueue(t, server, nil).keys(front), runs.NewPartition(t)
			source := runs.Source(t, keys)
			reader, writer := p.Open(source), p.Writer(runs.Sink(t, keys))
			runs.WantRetry(t, writer.Write(p.Timeout(), runs.Batch("a"), 0, 1), "write to queue", says)
			_, err := p.Read(reader, 1, 0)
			runs.WantRetry(t, err, says)
			_ = reader.Close()

			isOver.Store(true)
			if err := writer.Write(p.Timeout(), runs.Batch("a"), 0, 1); err != nil {
				t.Fatal(err)
			}

			reader = p.Open(source)
			defer reader.Close()
			if _, err := p.Read(reader, 1, 1); err != nil {
				t.Error(err)
			}
		})
	}
}

// Hazard: unacknowledged messages block their group, and the silent queue seems to be empty.
func TestADrainOfAFIFOQueueOutlastsASlowOutput(t *testing.T) {
	t.Parallel()
	server, p := harness.SQS(t), runs.NewPartition(t)
	queue := newQueue(t, server, map[string]string{"FifoQueue": "true", "VisibilityTimeout": "3"})
	if err := p.Write(runs.Sink(t, queue.keys(server.Addr)), slices.Repeat([]string{"x"}, 11)...); err != nil {
		t.Fatal(err)
	}

	p.Claim.Spec.ExitOnEmpty = true
	reader := p.Open(runs.Source(t, queue.keys(server.Addr)))
	defer reader.Close()
	stalled, cancel := context.WithTimeout(t.Context(), 7*time.Second)
	defer cancel()
	for stalled.Err() == nil {
		if _, err := reader.Read(stalled); errors.Is(err, connectors.ErrEndOfInput) {
			t.Fatal("the drain ended before the last message")
		}
	}
}
