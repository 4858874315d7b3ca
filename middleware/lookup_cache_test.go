package middleware_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/static"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware"
	"github.com/mqbridge/mqb/route"
)

// cachedService answers with the id of a record. It doesn't find "none", refuses "bad", and fails at "down".
type cachedService struct {
	t       *testing.T
	workers [2]connectors.Middleware
	asked   []string
	// meanwhile runs once, before the next answer.
	meanwhile func()
}

func newCachedService(t *testing.T, cache string) *cachedService {
	t.Helper()
	c := &cachedService{t: t}
	registry := connectors.NewRegistry([]connectors.Type{static.Type(), {
		EndpointType: route.EndpointType{
			Name: "service", NewConfig: func() any { return new(struct{}) },
			Sink: func(any) route.SinkCapabilities { return route.SinkCapabilities{Answers: true, OnlyAnswers: true} },
		},
		NewSink: func(any, connectors.Site) (connectors.Sink, error) { return &service{answer: c.answer}, nil },
	}}, middleware.Types())

	spec, err := route.DecodeRoute("r", `input: {static: x, steps: [{lookup: {from: {service: {}}, into: $, cache: {key: "${payload:id}${payload:more}", `+cache+"}}}]}\n"+
		"output: {static: x}\non_error: drop\n", registry)
	if err != nil {
		t.Fatal(err)
	}

	open := lookupWorkers(t, registry, spec)
	c.workers = [...]connectors.Middleware{open(), open()}

	return c
}

func (c *cachedService) answer(b, replies *message.Batch) error {
	if run := c.meanwhile; run != nil {
		c.meanwhile = nil
		run()
	}

	var refused connectors.RowsError
	for i := range b.Len() {
		id := gjson.GetBytes(b.Payload(i), "id").Str
		switch c.asked = append(c.asked, id); id {
		case "down":
			return connectors.Connection(errors.New("down"))
		case "bad":
			refused.Add(i, errors.New("bad"))
		case "none":
		default:
			replies.Append([]byte(id), b.Msg(i).Ordinal, 0)
		}
	}

	return refused.AsError()
}

// process gives the records to the workers in turn, and checks which of them reach the service.
func (c *cachedService) process(b *message.Batch, wantAsked string) error {
	c.t.Helper()
	c.asked, c.workers[0], c.workers[1] = nil, c.workers[1], c.workers[0]

	err := c.workers[0].Process(c.t.Context(), b)
	if got := strings.Join(c.asked, " "); got != wantAsked {
		c.t.Errorf("the service got %.100q, want %.100q", got, wantAsked)
	}

	return err
}

func batchOfIDs(ids string) *message.Batch {
	var records []string
	for id := range strings.FieldsSeq(ids) {
		records = append(records, fmt.Sprintf(`{"id":%q,"more":""}`, id))
	}

	return batch(records...)
}

// want also checks that each record gets its own answer.
func (c *cachedService) want(ids, wantAsked string) {
	c.t.Helper()
	b := batchOfIDs(ids)

	want := strings.ReplaceAll(`"`+strings.ReplaceAll(ids, " ", `" "`)+`"`, `"none"`, "null")
	if err := c.process(b, wantAsked); err != nil || payloads(b) != want {
		c.t.Errorf("got %.100s, %v, want %.100s", payloads(b), err, want)
	}

	for i, id := range strings.Fields(ids) {
		if found, _ := b.Meta(i, "lookup.found"); string(found) != fmt.Sprint(id != "none") {
			c.t.Errorf("lookup.found of %s is %s", id, found)
		}
	}
}

func TestACacheKeepsAnswersForTheirTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCachedService(t, "ttl: 1m, miss_ttl: 10s")
		c.want("a b a none none", "a b none")
		c.want("none b c a", "c")

		time.Sleep(10 * time.Second)
		c.want("a none", "none")

		time.Sleep(50 * time.Second)
		c.want("a a", "a")
	})
}

func TestWorkersThatMissOneKeyTogetherBothAsk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCachedService(t, "ttl: 1m")
		c.meanwhile = func() { c.want("a", "a") }
		c.want("a", "a a")
		c.want("a", "")
	})
}

func TestACacheKeepsNeitherErrorsNorMisses(t *testing.T) {
	t.Parallel()
	c := newCachedService(t, "ttl: 1h, miss_ttl: 0s")

	for range 2 {
		c.want("none none", "none")

		if err := c.process(batchOfIDs("a down"), "a down"); connectors.Classify(err) != connectors.ClassConnection {
			t.Errorf("got %v", err)
		}
	}

	c = newCachedService(t, "ttl: 1h, miss_ttl: 1h")
	for _, wantAsked := range []string{"bad a", "bad"} {
		rows, ok := errors.AsType[*connectors.RowsError](c.process(batchOfIDs("bad a bad"), wantAsked))
		if !ok || len(rows.Rows) != 2 || rows.Rows[1].Index != 2 {
			t.Errorf("got %v", rows)
		}
	}
}

func TestACacheIsBoundedInEntriesAndBytes(t *testing.T) {
	t.Parallel()
	c := newCachedService(t, "ttl: 1h, max_entries: 2")
	c.want("a", "a")
	c.want("b", "b")
	c.want("a c", "c")
	c.want("a b c", "b")

	x, y, huge := strings.Repeat("x", 3000), strings.Repeat("y", 3000), strings.Repeat("z", 6000)
	c = newCachedService(t, "ttl: 1h, max_bytes: 10000")
	c.want(x, x)
	c.want(huge+" "+x, huge)
	c.want(huge+" "+x, huge)
	c.want(y, y)
	c.want(x+" "+y, x)
}

func TestRecordsShareAnAnswerOnlyIfAllValuesOfTheKeyAreEqual(t *testing.T) {
	t.Parallel()
	b := batch(`{"id":"a","more":"bc"}`, `{"id":"ab","more":"c"}`, `{"id":"x"}`, `{"id":"x"}`)

	if err := newCachedService(t, "ttl: 1h").process(b, "a ab x x"); err != nil {
		t.Error(err)
	}
}

func TestTheKeyOfACachedGetIsItsRequest(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	m := lookupAt(t, `{get: "URL/${payload:a}?b=${payload:b}", metadata: {tenant: "${payload:c}"}, into: $, cache: {ttl: 1h}}`, func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		fmt.Fprint(w, r.URL.Path[1:], r.FormValue("b"), r.Header.Get("tenant"))
	})

	for round := range 2 {
		b := batch(`{"a":1,"b":1,"c":1}`, `{"a":2,"b":1,"c":1}`, `{"a":1,"b":2,"c":1}`, `{"a":1,"b":1,"c":2}`, fmt.Sprintf(`{"a":1,"b":1,"c":1,"d":%d}`, round))
		if err := m.Process(t.Context(), b); err != nil || payloads(b) != "111 211 121 112 111" || requests.Load() != 4 {
			t.Errorf("got %s, %v, after %d requests", payloads(b), err, requests.Load())
		}
	}
}
