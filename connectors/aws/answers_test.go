//go:build servers

package aws_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/aws"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

// failedRows returns the class of each row of an error.
func failedRows(t *testing.T, err error) map[int]connectors.Class {
	t.Helper()
	rows, ok := errors.AsType[*connectors.RowsError](err)
	if !ok {
		t.Fatalf("no rows: %v", err)
	}

	classes := map[int]connectors.Class{}
	for _, row := range rows.Rows {
		classes[row.Index] = connectors.Classify(row.Err)
	}

	return classes
}

// Hazard: SNS has its own code for a missing permission, and a publisher needn't be allowed to read attributes.
func TestATopicNeedsOnlyThePermissionToPublishAndAResultForEachMessage(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("Action") != "PublishBatch" {
			http.Error(w, "<ErrorResponse><Error><Code>AuthorizationError</Code></Error></ErrorResponse>", http.StatusForbidden)
			return
		}

		fmt.Fprint(w, "<PublishBatchResponse><PublishBatchResult><Successful><member><Id>0</Id></member></Successful></PublishBatchResult></PublishBatchResponse>")
	}))
	t.Cleanup(server.Close)

	sink := runs.Sink(t, fmt.Sprintf("aws: {topic_arn: %q, endpoint_url: %q, access_key: test, secret_key: hunter2}", topic, server.URL))
	err := runs.NewPartition(t).Write(sink, "a", "b")
	if got := failedRows(t, err); !maps.Equal(got, map[int]connectors.Class{1: connectors.ClassConnection}) {
		t.Errorf("%v", err)
	}
}

// batchCall is a request with entries that a test answers.
type batchCall struct {
	http.ResponseWriter
	request *http.Request
	server  http.Handler
	body    struct {
		QueueURL string `json:"QueueUrl"`
		Entries  []map[string]any
	}
}

// forward sends the entries to the server, and returns its answer.
func (c *batchCall) forward() map[string][]any {
	answer := map[string][]any{}
	if len(c.body.Entries) == 0 {
		return answer
	}

	text, _ := json.Marshal(c.body)
	c.request.Body, c.request.ContentLength = io.NopCloser(bytes.NewReader(text)), int64(len(text))
	recorder := httptest.NewRecorder()
	c.server.ServeHTTP(recorder, c.request)
	_ = json.Unmarshal(recorder.Body.Bytes(), &answer)
	return answer
}

func (c *batchCall) reply(answer any) { _ = json.NewEncoder(c).Encode(answer) }

func (c *batchCall) refuse(status int, code string) {
	c.WriteHeader(status)
	c.reply(map[string]string{"__type": code, "message": "No."})
}

func (c *batchCall) indexOf(body string) int {
	return slices.IndexFunc(c.body.Entries, func(entry map[string]any) bool { return entry["MessageBody"] == body })
}

// faultyFront is a proxy that gives the answers of AWS that ElasticMQ doesn't have.
type faultyFront struct {
	address string
	fault   atomic.Pointer[func(*batchCall)]
}

func newFaultyFront(t *testing.T, server *harness.AWSServer, operation string) *faultyFront {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: server.Addr})
	proxy.Transport, proxy.ErrorLog = &http.Transport{DisableKeepAlives: true}, log.New(io.Discard, "", 0)

	f := new(faultyFront)
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fault := f.fault.Load()
		if fault == nil || r.Header.Get("X-Amz-Target") != "AmazonSQS."+operation {
			proxy.ServeHTTP(w, r)
			return
		}

		call := &batchCall{ResponseWriter: w, request: r, server: proxy}
		text, _ := io.ReadAll(r.Body)
		_ = json.Unmarshal(text, &call.body)
		(*fault)(call)
	}))
	t.Cleanup(front.Close)

	f.address = front.Listener.Addr().String()
	return f
}

func (f *faultyFront) begin(fault func(*batchCall)) (end func()) {
	f.fault.Store(&fault)
	return func() { f.fault.Store(nil) }
}

// failOnce fails one entry, while the server takes the others of its request.
func (f *faultyFront) failOnce(body string) {
	var hasFailed atomic.Bool
	f.begin(func(c *batchCall) {
		var failed []any
		if i := c.indexOf(body); i >= 0 && !hasFailed.Swap(true) {
			failed = append(failed, map[string]any{"Id": c.body.Entries[i]["Id"], "Code": "InternalError", "SenderFault": false})
			c.body.Entries = slices.Delete(c.body.Entries, i, i+1)
		}

		c.reply(map[string]any{"Successful": c.forward()["Successful"], "Failed": failed})
	})
}

// addFaults gives a subject the faults of the front.
func (f *faultyFront) addFaults(subject *sinktest.Subject) {
	add := func(name string, pause time.Duration, fault func(*batchCall)) {
		subject.Troubles = append(subject.Troubles, sinktest.Trouble{Name: name, Pause: pause, Begin: func(*testing.T) func() { return f.begin(fault) }})
	}

	for _, code := range []string{"AccessDeniedException", "KmsDisabled", "QueueDoesNotExist", "InvalidParameterValue"} {
		add(code, 0, func(c *batchCall) { c.refuse(http.StatusBadRequest, code) })
	}

	add("throttled", 7*time.Second, func(c *batchCall) {
		c.Header().Set("Retry-After", "7")
		c.refuse(http.StatusServiceUnavailable, "RequestThrottled")
	})
	add("no results", 0, func(c *batchCall) { c.reply(struct{}{}) })
	add("a result without an id", 0, func(c *batchCall) { c.reply(map[string]any{"Successful": []any{struct{}{}}}) })
	add("another checksum", 0, func(c *batchCall) {
		c.reply(map[string]any{"Successful": []any{map[string]string{"Id": "0", "MD5OfMessageBody": "0"}}})
	})

	subject.Silence = func(*testing.T) func() {
		return f.begin(func(c *batchCall) { <-c.request.Context().Done() })
	}
	subject.LimitBatches = func(_ *testing.T, most int) {
		f.begin(func(c *batchCall) {
			if len(c.body.Entries) > most {
				c.WriteHeader(http.StatusRequestEntityTooLarge)
			} else {
				c.reply(c.forward())
			}
		})
	}
}

// impatientSink gives up on a silent server after a second.
func impatientSink(t *testing.T, output string) connectors.Sink {
	spec := runs.Decode(t, "static: x", output)
	aws.SetSilence(spec.Output.Config, time.Second)
	sink, err := builtin.Registry().Sink(spec, spec.Outputs()[0], connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	return sink
}

func TestABadMessageThatAWSDoesNotNameIsFound(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	queue, front := newQueue(t, server, nil), newFaultyFront(t, server, "SendMessageBatch")
	front.begin(func(c *batchCall) {
		if c.indexOf("bad") >= 0 {
			c.refuse(http.StatusBadRequest, "InvalidParameterValueException")
		} else {
			c.reply(c.forward())
		}
	})

	err := runs.NewPartition(t).Write(runs.Sink(t, queue.keys(front.address)), "a", "bad", "b", "c", "bad")
	if got := failedRows(t, err); !maps.Equal(got, map[int]connectors.Class{1: connectors.ClassData, 4: connectors.ClassData}) {
		t.Errorf("%v", err)
	}

	if got := slices.Sorted(slices.Values(bodies(queue.take()))); strings.Join(got, "") != "abc" {
		t.Errorf("%q", got)
	}
}

// Hazard: AWS takes the entries after one that fails, and a FIFO queue drops them when they are sent again.
func TestAFailedEntryIsNotOvertakenInItsGroup(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	queue, front := newQueue(t, server, fifo), newFaultyFront(t, server, "SendMessageBatch")
	writer := runs.NewPartition(t).Writer(runs.Sink(t, with(queue.keys(front.address), `message_group_id: "${payload:g}"`)))

	var payloads []string
	want := map[string]string{}
	for i := range 48 {
		payloads = append(payloads, fmt.Sprintf(`{"g":"%d","n":%d}`, i%12, i))
		want[fmt.Sprint(i%12)] += payloads[i]
	}

	front.failOnce(payloads[13])
	batch := runs.Batch(payloads...)
	for _, m := range slices.Sorted(maps.Keys(failedRows(t, writer.Write(t.Context(), batch, 0, batch.Len())))) {
		if err := writer.Write(t.Context(), batch, m, m+1); err != nil {
			t.Fatal(err)
		}
	}

	got := map[string]string{}
	for _, m := range queue.take() {
		got[m.Attributes["MessageGroupId"]] += *m.Body
	}

	if !maps.Equal(got, want) {
		t.Errorf("%v", got)
	}
}

func TestTheGroupOfTheRouteFillsRequestsAndWarnsIfItsOrderChanges(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	queue, front, p := newQueue(t, server, fifo), newFaultyFront(t, server, "SendMessageBatch"), runs.NewPartition(t)
	front.failOnce("8")

	err := p.Write(runs.Sink(t, queue.keys(front.address)), strings.Fields("0 1 2 3 4 5 6 7 8 9 10 11")...)
	if got := slices.Sorted(maps.Keys(failedRows(t, err))); !slices.Equal(got, []int{8, 10, 11}) {
		t.Errorf("%v", err)
	}

	if !strings.Contains(p.Log.String(), "will arrive after later ones") {
		t.Errorf("no warning in %q", p.Log.String())
	}
}

func TestADeletionThatIsNotConfirmedIsRepeated(t *testing.T) {
	t.Parallel()
	server := harness.SQS(t)
	queue, front, p := newQueue(t, server, nil), newFaultyFront(t, server, "DeleteMessageBatch"), runs.NewPartition(t)
	queue.send("a")
	reader := p.Open(runs.Source(t, queue.keys(front.address)))
	defer reader.Close()

	batch, err := reader.Read(p.Timeout())
	if err != nil {
		t.Fatal(err)
	}

	end := front.begin(func(c *batchCall) { c.reply(struct{}{}) })
	runs.WantRetry(t, reader.Settle(p.Timeout(), batch.End), "the answer has no result")
	end()

	if err := reader.Settle(p.Timeout(), batch.End); err != nil || queue.count() != 0 {
		t.Errorf("%d messages are left: %v", queue.count(), err)
	}
}
