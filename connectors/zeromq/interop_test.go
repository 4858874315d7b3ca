//go:build servers

package zeromq_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

func payload(i int) string { return fmt.Sprintf(`{"n":%d,"filler":"%s"}`, i, strings.Repeat("x", 500)) }

// wantArrived returns an error if a peer has no message yet.
func wantArrived(p *peer) error {
	if len(p.arrived) == 0 {
		return errors.New("nothing has arrived")
	}

	return nil
}

func TestSource(t *testing.T) {
	t.Parallel()
	sourcetest.Run(t, sourcetest.Harness{
		Blocked: 200 * time.Millisecond,
		New: func(t *testing.T) *sourcetest.Subject {
			url := freeURL(t)
			pusher := newPeer(t, "PUSH", "connect", url)
			return &sourcetest.Subject{
				Open: func(t *testing.T) connectors.Source { return newSource(t, "url: %q, bind: true", url) },
				Append: func(_ *testing.T, from, n int) {
					for i := range n {
						pusher.send("{}", payload(from+i))
					}
				},
				Payload: func(i int) []byte { return []byte(payload(i)) },
			}
		},
	})
}

// Each request has an answer, so the service knows all rows when a write returns.
func TestSink(t *testing.T) {
	t.Parallel()
	sinktest.Run(t, sinktest.Harness{
		Blocked: 200 * time.Millisecond,
		New: func(t *testing.T) *sinktest.Subject {
			url := freeURL(t)
			service := newPeer(t, "REP", "bind", url)
			proxy := harness.NewProxy(t, strings.TrimPrefix(url, "tcp://"))
			var rows [][]byte
			return &sinktest.Subject{
				Open: func(t *testing.T) connectors.Sink {
					return newSink(t, "url: %q, socket_type: req, request_timeout_ms: 3000", proxy.Addr)
				},
				Rows: func(*testing.T) [][]byte {
					service.send()
					for frames := service.next(); len(frames) > 0; frames = service.next() {
						rows = append(rows, []byte(frames[len(frames)-1]))
					}

					return rows
				},
				Block: func(*testing.T) func() {
					proxy.Still(harness.Requests)
					return proxy.Heal
				},
				Silence: func(*testing.T) func() {
					proxy.Still(harness.Replies)
					return proxy.Heal
				},
			}
		},
	})
}

func TestOutputsSendWhatLibzmqAndMQBridgeRead(t *testing.T) {
	t.Parallel()
	const envelope = `[{"message_id":"id0","payload":"a","metadata":{"kind":"order"}}]`
	for _, c := range []struct {
		keys string
		want []string
	}{
		{"format: raw_framed", []string{`{"kind":"order","mqb.id":"id0"}`, "a"}},
		{"format: raw", []string{"a"}},
		{"format: json", []string{envelope}},
	} {
		url := freeURL(t)
		puller := newPeer(t, "PULL", "connect", url)
		write(t, openWriter(t, newSink(t, "url: %q, bind: true, %s", url, c.keys)), "a")
		puller.want(c.want...)
	}
}

func TestInputsReadWhatLibzmqAndMQBridgeSend(t *testing.T) {
	t.Parallel()
	large := strings.Repeat("x", 100_000)
	for _, c := range []struct {
		format string
		frames []string
		want   []string
	}{
		{"raw_framed", []string{`{"b":"2","a":"1","mqb.src.zeromq_topic":"forged"}`, "x"}, []string{"x a=1 b=2"}},
		{"raw_framed", []string{large}, []string{large}},
		{"raw_framed", []string{"not metadata", "x"}, []string{"x"}},
		{"raw_framed", []string{`{"a":"1"}`, "x", "y"}, []string{"x a=1", "y a=1"}},
		{"json", []string{`{"message_id":"1","payload":"x"}`, "y"}, []string{"x mqb.id=1", "y"}},
		{"raw", []string{"x", "", "{}"}, []string{"x", "", "{}"}},
		{"json", []string{`[{"message_id":"1","payload":"x","metadata":{"a":"1"}},{"message_id":2,"payload":[121]}]`}, []string{"x a=1 mqb.id=1", "y mqb.id=2"}},
		{"json", []string{`{"id":1}`}, []string{`{"id":1}`}},
	} {
		url := freeURL(t)
		reader := openReader(t, newSource(t, "url: %q, bind: true, format: %s", url, c.format), newClaim(t))
		newPeer(t, "PUSH", "connect", url).send(c.frames...)
		if got := read(t, reader, len(c.want)); !slices.Equal(got, c.want) {
			t.Errorf("%s of %.40q: got %.40q, want %.40q", c.format, c.frames, got, c.want)
		}

		_ = reader.Close()
	}
}

func TestAFirstFrameThatIsNotMetadataIsReportedOnce(t *testing.T) {
	t.Parallel()
	url, p := freeURL(t), runs.NewPartition(t)
	reader := p.Open(newSource(t, "url: %q, bind: true", url))
	defer reader.Close()
	pusher := newPeer(t, "PUSH", "connect", url)
	pusher.send("a", "b")
	pusher.send("c", "d")
	if _, err := p.Read(reader, 2, 2); err != nil || strings.Count(p.Log.String(), "format: raw") != 1 {
		t.Errorf("%v, the log has %q", err, p.Log.String())
	}
}

func TestSubscribersGetTheirTopics(t *testing.T) {
	t.Parallel()
	url := freeURL(t)
	publisher := newPeer(t, "XPUB", "bind", url)
	reader := openReader(t, newSource(t, "url: %q, socket_type: sub, topic: orders, source_metadata: true", url), newClaim(t))
	defer reader.Close()

	publisher.want("\x01orders")
	publisher.send("invoices", "{}", "x")
	publisher.send("orders.eu", "{}", "y")
	if got := read(t, reader, 1)[0]; got != "y mqb.src.zeromq_topic=orders.eu" {
		t.Errorf("got %q", got)
	}
}

func TestPublishersSendToSubscribersOfTheTopic(t *testing.T) {
	t.Parallel()
	url := freeURL(t)
	others := newPeer(t, "SUB", "connect", url, "invoices")
	subscriber := newPeer(t, "SUB", "connect", url, "orders")
	writer := openWriter(t, newSink(t, "url: %q, socket_type: pub, bind: true, topic: orders.eu, format: raw", url))
	// What is published before the subscription arrives reaches nobody.
	harness.Eventually(t, patience, func() error {
		write(t, writer, "x")
		return wantArrived(subscriber)
	})

	subscriber.want("orders.eu", "x")
	if n := len(others.arrived); n > 0 {
		t.Errorf("a subscriber got %d messages of another topic", n)
	}
}

// Hazard: each peer gets a copy, as in some libraries.
func TestPeersShareTheMessagesOfAPush(t *testing.T) {
	t.Parallel()
	url := freeURL(t)
	writer := openWriter(t, newSink(t, "url: %q, bind: true, format: raw", url))
	pullers := []*peer{newPeer(t, "PULL", "connect", url), newPeer(t, "PULL", "connect", url)}
	sent, got := 0, map[string]int{}
	shares := make([]int, len(pullers))
	for deadline := time.Now().Add(patience); (shares[0] == 0 || shares[1] == 0) && time.Now().Before(deadline); {
		write(t, writer, fmt.Sprint(sent), fmt.Sprint(sent+1))
		for sent += 2; len(got) < sent; {
			select {
			case frames := <-pullers[0].arrived:
				got[frames[0]]++
				shares[0]++
			case frames := <-pullers[1].arrived:
				got[frames[0]]++
				shares[1]++
			case <-time.After(patience):
				t.Fatalf("%d of %d messages arrived", len(got), sent)
			}
		}
	}

	for text, n := range got {
		if n != 1 {
			t.Errorf("%s arrived %d times", text, n)
		}
	}

	if shares[0] == 0 || shares[1] == 0 {
		t.Errorf("shares %v", shares)
	}
}

func TestARouteFindsItsPeerAgain(t *testing.T) {
	t.Parallel()
	in, out := freeURL(t), freeURL(t)
	pusher, puller := newPeer(t, "PUSH", "bind", in), newPeer(t, "PULL", "bind", out)
	reader, writer := openReader(t, newSource(t, "url: %q", in), newClaim(t)), openWriter(t, newSink(t, "url: %q, format: raw", out))
	defer reader.Close()
	pusher.send("{}", "1")
	read(t, reader, 1)
	write(t, writer, "1")
	puller.want("1")

	for _, p := range []*peer{pusher, puller} {
		_ = p.cmd.Process.Kill()
		_, _ = p.cmd.Process.Wait()
	}

	pusher, puller = newPeer(t, "PUSH", "bind", in), newPeer(t, "PULL", "bind", out)
	pusher.send("{}", "2")
	if got := read(t, reader, 1); got[0] != "2" {
		t.Errorf("got %q", got)
	}

	// The first write after the loss may fail or reach nobody.
	harness.Eventually(t, patience, func() error {
		return errors.Join(writer.Write(testContext(t), newBatch("2"), 0, 1), wantArrived(puller))
	})

	puller.want("2")
}

// Nobody can send these messages again.
func TestTheNextRunGetsWhatAFailedRunHasNotWritten(t *testing.T) {
	t.Parallel()
	url := freeURL(t)
	source, claim := newSource(t, "url: %q, bind: true", url), newClaim(t)
	reader := openReader(t, source, claim)
	pusher := newPeer(t, "PUSH", "connect", url)
	pusher.send("{}", "1")
	pusher.send("{}", "2")
	read(t, reader, 2)
	if err := reader.Close(); err != nil {
		t.Fatal(err)
	}

	pusher.send("{}", "3")
	claim.Epoch++
	reader = openReader(t, source, claim)
	defer reader.Close()
	if got := read(t, reader, 3); !slices.Equal(got, []string{"1", "2", "3"}) {
		t.Errorf("got %q", got)
	}
}

func TestCallersGetTheAnswersOfTheRoute(t *testing.T) {
	t.Parallel()
	url := freeURL(t)
	reader := openReader(t, newSource(t, "url: %q, socket_type: rep, bind: true", url), newClaim(t))
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		ended <- reader.(connectors.CallServer).Serve(ctx, func(_ context.Context, batch, replies *message.Batch) error {
			switch string(batch.Payload(0)) {
			case "bad":
				return &connectors.RowsError{Rows: []connectors.RowError{{Err: errors.New("no such column")}}}
			case "later":
				return errors.New("database down")
			case "quiet":
				return nil
			}

			replies.Append(append([]byte("to "), batch.Payload(0)...), 0, 1)
			replies.AddText("mqb.id", "7")
			return nil
		})
	}()

	caller := newPeer(t, "REQ", "connect", url)
	for request, want := range map[string]string{
		"you":   `"7","payload":"to you"}]`,
		"quiet": `[]`,
		"bad":   `,"payload":"the message was refused","metadata":{"http_status_code":"422"}}]`,
		"later": `,"payload":"the route is not running, try again","metadata":{"http_status_code":"503"}}]`,
	} {
		caller.send("{}", request)
		if got := caller.next(); len(got) != 1 || !strings.HasSuffix(got[0], want) {
			t.Errorf("%s: got %q, want %q", request, got, want)
		}
	}

	// The output understands these answers.
	writer := openWriter(t, newSink(t, "url: %q, socket_type: req", url))
	if answers, err := ask(t, writer, "1", "quiet", "2"); err != nil || !slices.Equal(answers, []string{"to 1", "", "to 2"}) {
		t.Errorf("%q, %v", answers, err)
	}

	_, err := ask(t, writer, "bad")
	wantError(t, err, connectors.ClassData, "the service refused it: 422 the message was refused")
	stop()
	if err := errors.Join(<-ended, reader.Close()); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

func TestAServiceThatDoesNotAnswerIsAskedAgain(t *testing.T) {
	t.Parallel()
	url := freeURL(t)
	service := newPeer(t, "ROUTER", "bind", url)
	writer := openWriter(t, newSink(t, "url: %q, socket_type: req, request_timeout_ms: 2000, format: raw", url))
	_, err := ask(t, writer, "0")
	wantError(t, err, connectors.ClassConnection, "no answer within request_timeout_ms")
	late := service.next()

	answered := make(chan struct{})
	go func() {
		defer close(answered)
		request := service.next()
		service.send(late[0], "", "late")
		service.send(request[0], "", "now")
	}()
	answers, err := ask(t, writer, "1")
	<-answered
	if err != nil || answers[0] != "now" {
		t.Errorf("%q, %v", answers, err)
	}
}

// The service echoes each request, so the payloads are its answers.
func TestTheStatusOfAnAnswerSaysWhoIsAtFault(t *testing.T) {
	t.Parallel()
	url := freeURL(t)
	newPeer(t, "REP", "bind", url)
	for statuses, want := range map[string]string{
		"200 204":     "",
		"200 422 200": "1:data",
		"200 404 200": "1:data",
		"404 404":     "0:connection 1:connection",
		"200 500 200": "1:retryable",
		"500 500":     "0:connection 1:connection",
		"200 503 200": "1:connection 2:connection",
		"1000":        "0:connection",
		"okay":        "0:connection",
	} {
		var payloads, got []string
		for status := range strings.FieldsSeq(statuses) {
			payloads = append(payloads, fmt.Sprintf(`[{"message_id":1,"payload":"x","metadata":{"http_status_code":%q}}]`, status))
		}

		_, err := ask(t, openWriter(t, newSink(t, "url: %q, socket_type: req, format: raw", url)), payloads...)
		if failed, ok := errors.AsType[*connectors.RowsError](err); ok {
			for _, row := range failed.Rows {
				got = append(got, fmt.Sprintf("%d:%s", row.Index, connectors.Classify(row.Err)))
			}
		}

		if strings.Join(got, " ") != want || (err == nil) != (want == "") {
			t.Errorf("%s: %q, want %q: %v", statuses, got, want, err)
		}
	}
}

// Hazard: a route that stops loses messages without a word, since nobody can send them again.
func TestMessagesThatAStopLosesAreCounted(t *testing.T) {
	t.Parallel()
	url, claim, log := freeURL(t), newClaim(t), new(runs.Log)
	claim.Carryover, claim.Log = nil, slog.New(slog.NewTextHandler(log, nil))
	reader := openReader(t, newSource(t, "url: %q, bind: true", url), claim)
	sender := newPeer(t, "PUSH", "connect", url)
	for _, payload := range []string{"1", "2", "3"} {
		sender.send("{}", payload)
	}

	batch, err := reader.Read(testContext(t))
	if err != nil {
		t.Fatal(err)
	}

	if err := reader.Settle(testContext(t), batch.PositionAfter(0)); err != nil {
		t.Fatal(err)
	}

	for n := batch.Len(); n < 3; n += batch.Len() {
		if batch, err = reader.Read(testContext(t)); err != nil {
			t.Fatal(err)
		}
	}

	_ = reader.Close()
	if !strings.Contains(log.String(), "messages are lost") || !strings.Contains(log.String(), "messages=2") {
		t.Errorf("the log says %q", log)
	}
}

// Everybody who reaches the port can send anything.
func TestStrangersDoNotHarmTheRoute(t *testing.T) {
	t.Parallel()
	url := freeURL(t)
	reader := openReader(t, newSource(t, "url: %q, bind: true", url), newClaim(t))
	defer reader.Close()

	greeting := "\xff\x00\x00\x00\x00\x00\x00\x00\x00\x7f\x03\x00NULL" + strings.Repeat("\x00", 48)
	ready := "\x04\x1a\x05READY\x0bSocket-Type\x00\x00\x00\x04PUSH"
	for name, text := range map[string]string{
		"a web browser":         "GET / HTTP/1.1\r\nHost: a\r\n\r\n" + strings.Repeat(" ", 64),
		"an endless command":    greeting + "\x06\x00\x00\x40\x00\x00\x00\x00\x00",
		"a cut property":        greeting + "\x04\x0a\x05READY\xffSoc",
		"another socket type":   greeting + "\x04\x19\x05READY\x0bSocket-Type\x00\x00\x00\x03REP",
		"an endless message":    greeting + ready + "\x02\x7f\xff\xff\xff\xff\xff\xff\xff",
		"endless empty frames":  greeting + ready + strings.Repeat("\x01\x00", 2000),
		"an empty command":      greeting + ready + "\x04\x00" + "\x02\x7f\xff\xff\xff\xff\xff\xff\xff",
		"a ping without a time": greeting + ready + "\x04\x05\x04PING" + "\x02\x7f\xff\xff\xff\xff\xff\xff\xff",
	} {
		conn, err := net.Dial("tcp", strings.TrimPrefix(url, "tcp://"))
		if err != nil {
			t.Fatal(err)
		}

		_ = conn.SetDeadline(time.Now().Add(patience))
		_, _ = conn.Write([]byte(text))
		for buffer := make([]byte, 1024); err == nil; {
			_, err = conn.Read(buffer)
		}

		if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() {
			t.Errorf("%s: the connection stays open", name)
		}

		_ = conn.Close()
	}

	newPeer(t, "PUSH", "connect", url).send("{}", "x")
	if got := read(t, reader, 1); got[0] != "x" {
		t.Errorf("got %q", got)
	}
}
