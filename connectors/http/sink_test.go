package http_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/runs"
)

// service is an HTTP server that keeps the bodies that it gets.
type service struct {
	*httptest.Server
	mu     sync.Mutex
	bodies [][]byte
	keys   []string
	block  chan struct{} // if set, requests wait for it
	// fault may answer instead of the service, and then returns true.
	fault func(w http.ResponseWriter, body string) bool
}

func newService(t *testing.T, answer http.HandlerFunc) *service {
	s := &service{}
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		s.mu.Lock()
		block, fault := s.block, s.fault
		s.mu.Unlock()
		if fault != nil && fault(w, string(body)) {
			return
		}

		if block != nil {
			select {
			case <-block:
			case <-r.Context().Done():
			}

			return
		}

		if strings.Contains(string(body), "refuse") {
			http.Error(w, "no such order", http.StatusBadRequest)
			return
		}

		s.mu.Lock()
		s.bodies = append(s.bodies, body)
		s.keys = append(s.keys, r.Header.Get("Idempotency-Key"))
		s.mu.Unlock()
		if answer != nil {
			answer(w, r)
		}
	}))
	t.Cleanup(s.Close)
	return s
}

// fail sets the fault of the service, until end is called.
func (s *service) fail(fault func(w http.ResponseWriter, body string) bool) (end func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fault = fault

	return func() { s.fail(nil) }
}

func (s *service) rows(*testing.T) [][]byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bodies
}

// answerAll makes the service answer each request with a status.
func (s *service) answerAll(status int, pause time.Duration) sinktest.Trouble {
	return sinktest.Trouble{Name: fmt.Sprint(status, " ", pause), Pause: pause, Begin: func(*testing.T) func() {
		return s.fail(func(w http.ResponseWriter, _ string) bool {
			w.Header().Set("Retry-After", fmt.Sprint(pause.Seconds()))
			w.WriteHeader(status)
			return true
		})
	}}
}

func openSink(t *testing.T, url, keys string) connectors.Sink {
	t.Helper()
	spec := decode(t, `static: "x"`, fmt.Sprintf("http: {url: %q%s}", url, keys))
	sinktest.Declare(t, builtin.Registry().DeclaredOutput(spec.Outputs()[0]))
	sink, err := builtin.Registry().Sink(spec, spec.Outputs()[0], connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	return sink
}

func openWriter(t *testing.T, url, keys string) connectors.ReplyWriter {
	t.Helper()
	sink := openSink(t, url, keys)
	t.Cleanup(func() { _ = sink.Close() })
	prepared, err := sink.Prepare(t.Context(), connectors.Partition{})
	if err != nil {
		t.Fatal(err)
	}

	claim := claimOf(decode(t, `static: "x"`, "response: {}"))
	writer, err := prepared.Open(t.Context(), claim)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = writer.Close() })
	return writer.(connectors.ReplyWriter)
}

func TestSink(t *testing.T) {
	sinktest.Run(t, sinktest.Harness{New: func(t *testing.T) *sinktest.Subject {
		s := newService(t, nil)
		return &sinktest.Subject{
			Open: func(t *testing.T) connectors.Sink { return openSink(t, s.URL, ", batch_concurrency: 1") },
			Rows: s.rows,
			Troubles: []sinktest.Trouble{
				s.answerAll(301, 0), s.answerAll(401, 0), s.answerAll(403, 0), s.answerAll(403, time.Minute), s.answerAll(404, 0), s.answerAll(408, 0),
				s.answerAll(429, 8*time.Second), s.answerAll(500, 0), s.answerAll(501, 0), s.answerAll(503, time.Second),
			},
			FailOnce: func(_ *testing.T, payload []byte) {
				var hasFailed atomic.Bool
				s.fail(func(w http.ResponseWriter, body string) bool {
					fails := body == string(payload) && !hasFailed.Swap(true)
					if fails {
						w.WriteHeader(http.StatusInternalServerError)
					}

					return fails
				})
			},
			Refused: func(i int) []byte { return fmt.Appendf(nil, "refuse %d", i) },
			Block: func(*testing.T) func() {
				s.mu.Lock()
				defer s.mu.Unlock()
				s.block = make(chan struct{})
				return func() { close(s.block) }
			},
		}
	}})
}

func batchOf(texts ...string) *message.Batch {
	batch := message.NewBatch()
	for i, text := range texts {
		batch.Append([]byte(text), int64(i), int64(i+1))
	}

	return batch
}

func TestAStatusDecidesWhetherAMessageIsSentAgain(t *testing.T) {
	t.Parallel()
	s := newService(t, func(w http.ResponseWriter, r *http.Request) {
		var status int
		_, _ = fmt.Sscanf(r.URL.Path, "/%d", &status)
		w.Header().Add("Set-Cookie", "a=1")
		w.Header().Add("Set-Cookie", "b=2")
		w.WriteHeader(status)
	})
	writer, passing := openWriter(t, s.URL, ""), openWriter(t, s.URL, ", pass_through_status: true")
	for status, want := range map[int]connectors.Class{
		200: connectors.ClassStopped, 204: connectors.ClassStopped, 301: connectors.ClassData, 400: connectors.ClassData, 404: connectors.ClassData, 501: connectors.ClassData, 505: connectors.ClassData,
		401: connectors.ClassConnection, 408: connectors.ClassConnection, 429: connectors.ClassConnection, 503: connectors.ClassConnection,
		403: connectors.ClassRetryable, 500: connectors.ClassRetryable,
	} {
		batch := batchOf("x")
		batch.AddText("http_path", fmt.Sprintf("/%d", status))
		batch.Append([]byte("passes"), 1, 2)
		batch.AddText("http_path", "/200")
		err := writer.WriteReply(t.Context(), batch, 0, 2, message.NewBatch())
		var rows *connectors.RowsError
		if errors.As(err, &rows) {
			err = rows.Rows[0].Err
		}

		if got := connectors.Classify(err); got != want {
			t.Errorf("%d: got %s, want %s (%v)", status, got, want, err)
		}

		replies := message.NewBatch()
		if err := passing.WriteReply(t.Context(), batch, 0, 1, replies); err != nil || replies.Len() != 1 {
			t.Errorf("%d was not passed through: %v", status, err)
			continue
		}

		code, _ := replies.Meta(0, "http_status_code")
		cookies, _ := replies.Meta(0, "set-cookie")
		expect(t, "metadata", string(code)+" "+string(cookies), fmt.Sprint(status, " a=1\nb=2"))
	}
}

// Hazard: a service treats a retry as a new message, or a new message as a retry.
func TestTheIdempotencyKeyBelongsToTheMessage(t *testing.T) {
	t.Parallel()
	s := newService(t, nil)
	batch := batchOf("a", "b", "c", "d")
	batch.AddText(route.IDKey, "order-7")
	for _, path := range []string{"/x", "/x", "/y"} {
		if err := openWriter(t, s.URL+path, ", batch_concurrency: 1").Write(t.Context(), batch, 0, 4); err != nil {
			t.Fatal(err)
		}
	}

	// A queue delivers the message again under another number.
	again := batchOf("x", "x", "x", "x", "x", "d")
	again.AddText(route.IDKey, "order-7")
	if err := openWriter(t, s.URL+"/x", "").Write(t.Context(), again, 5, 6); err != nil {
		t.Fatal(err)
	}

	seen := map[string]int{}
	for _, key := range s.keys {
		seen[key]++
	}

	if len(seen) != 8 || seen[s.keys[0]] != 2 || seen[s.keys[3]] != 3 || seen[""] > 0 {
		t.Errorf("keys %q", s.keys)
	}
}

func TestAnAnswerBelongsToItsMessage(t *testing.T) {
	t.Parallel()
	s := newService(t, func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, "to "+r.Header.Get("X-Text")) })
	batch := message.NewBatch()
	for i := range 100 {
		batch.Append([]byte("x"), int64(1000+i), 0)
		batch.AddText("x-text", fmt.Sprint(1000+i))
		batch.AddText("mqb.src.http_authorization", "secret")
		batch.AddText("not a header", "x")
	}

	replies := message.NewBatch()
	if err := openWriter(t, s.URL, "").WriteReply(t.Context(), batch, 0, 100, replies); err != nil || replies.Len() != 100 {
		t.Fatalf("%d answers: %v", replies.Len(), err)
	}

	for i := range 100 {
		expect(t, "answer", string(replies.Payload(i)), fmt.Sprint("to ", replies.Msg(i).Ordinal))
	}
}

// Hazard: the log has the token of a URL.
func TestErrorsShowNoToken(t *testing.T) {
	t.Parallel()
	s := newService(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) })
	writer := openWriter(t, s.URL+"/hook?token=hidden", "")
	for _, want := range []string{"502 Bad Gateway", "connection refused"} {
		err := writer.Write(t.Context(), batchOf("x"), 0, 1)
		if err == nil || strings.Contains(err.Error(), "hidden") || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}

		s.Close()
	}
}

// Hazard: with a service that is unavailable, each message waits for its own time-out.
func TestALostServiceEndsTheBatch(t *testing.T) {
	t.Parallel()
	s := newService(t, nil)
	writer := openWriter(t, s.URL, "")
	s.Close()
	batch := batchOf(strings.Fields(strings.Repeat("x ", 500))...)
	err := writer.Write(t.Context(), batch, 0, 500)
	var rows *connectors.RowsError
	if !errors.As(err, &rows) || len(rows.Rows) != 500 || connectors.Classify(rows.Rows[499].Err) != connectors.ClassConnection {
		t.Errorf("got %v", err)
	}
}

func TestCompressedBodiesArriveAsTheyWere(t *testing.T) {
	t.Parallel()
	l := newListener(t, ", compression_enabled: true")
	l.serve(func(_ context.Context, batch, replies *message.Batch) error {
		replies.AppendFrom(batch, 0)
		return nil
	})
	text := strings.Repeat("hello ", 1000)
	for _, format := range []string{"gzip", "zstd", "lz4"} {
		replies := message.NewBatch()
		if err := openWriter(t, l.url, ", compression: "+format).WriteReply(t.Context(), batchOf(text), 0, 1, replies); err != nil {
			t.Fatal(err)
		}

		if string(replies.Payload(0)) != text {
			t.Errorf("%s: got %.100q", format, replies.Payload(0))
		}
	}
}

func TestASlowServiceIsRetried(t *testing.T) {
	t.Parallel()
	s := newService(t, nil)
	s.block = make(chan struct{})
	defer close(s.block)

	// The deadline is shorter than the default timeout, so the write fails by the setting or not at all.
	ctx, cancel := context.WithTimeout(t.Context(), 25*time.Second)
	defer cancel()

	err := openWriter(t, s.URL, ", request_timeout_ms: 50").Write(ctx, batchOf("x"), 0, 1)
	var rows *connectors.RowsError
	if !errors.As(err, &rows) || connectors.Classify(rows.Rows[0].Err) != connectors.ClassConnection || ctx.Err() != nil {
		t.Errorf("got %v", err)
	}
}

func TestASilentServiceIsGivenUp(t *testing.T) {
	t.Parallel()
	sinktest.Run(t, sinktest.Harness{New: func(t *testing.T) *sinktest.Subject {
		s := newService(t, nil)
		return &sinktest.Subject{
			Open: func(t *testing.T) connectors.Sink { return openSink(t, s.URL, ", request_timeout_ms: 2000") },
			Silence: func(*testing.T) func() {
				ended := make(chan struct{})
				heal := s.fail(func(http.ResponseWriter, string) bool {
					<-ended
					return true
				})

				return func() {
					heal()
					close(ended)
				}
			},
		}
	}})
}

// Hazard: tls.required, and the password goes out in clear text.
func TestWrongSettingsAreRefused(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		`input: {static: x}` + "\n" + `output: {http: {url: "http://h", tls: {required: true}}}`:        "begins with http://, but tls.required is set",
		`input: {static: x}` + "\n" + `output: {http: {url: "ftp://h"}}`:                                "is not a URL of a service",
		`input: {http: {url: "0.0.0.0"}}` + "\n" + `output: {response: {}}`:                             "is not an address to listen on",
		`input: {http: {url: "0.0.0.0:1", tls: {required: true}}}` + "\n" + `output: {response: {}}`:    "a server needs a certificate",
		`input: {http: {url: "0.0.0.0:1", basic_auth: [u]}}` + "\n" + `output: {response: {}}`:          "is not a user and a password",
		`input: {static: x}` + "\n" + `output: {http: {url: "http://h", custom_headers: {"a b": "c"}}}`: "cannot be a header",
	} {
		if _, err := route.DecodeRoute("r", text, builtin.Registry()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
	}
}

// Hazard: memory is used again, and a message gets a header or the path of the previous one.
func TestARequestHasNothingOfThePreviousOne(t *testing.T) {
	t.Parallel()
	s := newService(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header()["X-Tenant"] = r.Header["X-Tenant"]
		fmt.Fprint(w, r.Method, " ", r.RequestURI)
	})
	writer := openWriter(t, s.URL, "")

	for _, payload := range []string{"small", strings.Repeat("large", 20_000)} {
		for _, tenant := range []string{"a", "a", "b", "", "a"} {
			batch, replies, want := batchOf(payload), message.NewBatch(), "POST /"
			if tenant != "" {
				batch.AddText("x-tenant", tenant)
				batch.AddText("http_method", "PUT")
				batch.AddText("http_path", "/%2F"+tenant)
				batch.AddText("http_query", tenant)
				want = "PUT /%2F" + tenant + "?" + tenant
			}

			if err := writer.WriteReply(t.Context(), batch, 0, 1, replies); err != nil {
				t.Fatal(err)
			}

			if got, _ := replies.Meta(0, "x-tenant"); string(got) != tenant || string(replies.Payload(0)) != want {
				t.Errorf("got %q for tenant %q, want %q for %q", replies.Payload(0), got, want, tenant)
			}
		}
	}
}

func TestATokenAtTheEndOfAnExcerptIsMasked(t *testing.T) {
	t.Parallel()
	s := newService(t, func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, strings.Repeat(".", 495)+r.Header.Get("X-Api-Key")+" is unknown", http.StatusUnauthorized)
	})
	err := openWriter(t, s.URL, ", custom_headers: {x-api-key: k-7f31}").Write(t.Context(), batchOf("x"), 0, 1)
	if err == nil || !strings.Contains(err.Error(), `.*** i"`) {
		t.Errorf("got %v", err)
	}
}

func TestAnAnswerThatQuotesTheTokenIsMasked(t *testing.T) {
	t.Parallel()
	s := newService(t, func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, "unknown key "+r.Header.Get("X-Api-Key"), http.StatusUnauthorized)
	})
	err := openWriter(t, s.URL, ", custom_headers: {x-api-key: k-7f31}").Write(t.Context(), batchOf("x"), 0, 1)
	if err == nil || !strings.Contains(err.Error(), "unknown key ***") {
		t.Errorf("got %v", err)
	}
}

func TestAListedStatusIsTheOneThatWasSent(t *testing.T) {
	t.Parallel()
	s := newService(t, nil)
	s.answerAll(http.StatusForbidden, time.Minute).Begin(t)

	for listed, class := range map[string]string{"429": "connection: ", "403": "data: "} {
		sink := openSink(t, s.URL, ", bad_record_statuses: ["+listed+"]")
		t.Cleanup(func() { _ = sink.Close() })

		if got := ask(t, runs.NewPartition(t).Writer(sink).(connectors.ReplyWriter), batchOf("x")); !strings.HasPrefix(got, class) {
			t.Errorf("%s: got %s", listed, got)
		}
	}
}

func TestAResetAfterAGapGivesSignedWebhooksNewIDs(t *testing.T) {
	t.Parallel()

	for keys, want := range map[string]bool{", signature: {scheme: github, secret: s}": true, "": false} {
		spec, err := route.DecodeRoute("r", "input: {file: {path: in}}\noutput: {http: {url: 'http://127.0.0.1'"+keys+"}}", builtin.Registry())
		if err != nil {
			t.Fatal(err)
		}

		if advice := remedy.InputReplaced(remedy.Partition{Spec: spec, ID: "in"}, "file"); strings.Contains(advice, "--partition") == want {
			t.Errorf("%q: %s", keys, advice)
		}
	}
}

// Hazard: a bad record waits forever, because no other one shows that the service works.
func TestADoubtfulRecordCanBeRefusedAlone(t *testing.T) {
	t.Parallel()
	s := newService(t, nil)
	s.answerAll(http.StatusNotFound, 0).Begin(t)

	for _, c := range []struct {
		keys        string
		isReplay    bool
		class, says string
	}{
		{"", false, "connection: ", "set bad_record_statuses: [404])"},
		{", bad_record_statuses: [404]", false, "data: ", "404 Not Found"},
		{"", true, "data: ", "404 Not Found"},
	} {
		sink, partition := openSink(t, s.URL, c.keys), runs.NewPartition(t)
		t.Cleanup(func() { _ = sink.Close() })
		if c.isReplay {
			partition.Claim.Partition = letter.ReplayPartition("replay")
		}

		got := ask(t, partition.Writer(sink).(connectors.ReplyWriter), batchOf("x"))
		if !strings.HasPrefix(got, c.class) || !strings.Contains(got, c.says) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
