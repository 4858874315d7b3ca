//go:build servers

package nats_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	natsgo "github.com/nats-io/nats.go"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

const requestReply = "url: %s, subject: %s, no_jetstream: true, request_reply: true"

// answer is a service that ends with the test.
func answer(t *testing.T, server *harness.NATSServer, subject string, respond natsgo.MsgHandler) {
	t.Helper()
	conn := server.Client(t)
	_, err := conn.Subscribe(subject, respond)
	if err = errors.Join(err, conn.Flush()); err != nil {
		t.Fatal(err)
	}
}

// ask returns the answer to a request: its error code and its payload.
func ask(t *testing.T, conn *natsgo.Conn, subject, payload string) string {
	t.Helper()
	msg, err := conn.Request(subject, []byte(payload), 20*time.Second)
	if err != nil {
		return err.Error()
	}

	return strings.TrimSpace(msg.Header.Get("Nats-Service-Error-Code") + " " + string(msg.Data))
}

func expect(t *testing.T, what, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %q, want %q", what, got, want)
	}
}

// request sends payloads to a service, and returns the answers in the order of the payloads.
func (r *run) request(sink connectors.Sink, payloads ...string) ([]string, error) {
	prepared, err := sink.Prepare(r.context(), r.claim.Partition)
	if err != nil {
		return nil, err
	}

	writer, err := prepared.Open(r.context(), r.claim)
	if err != nil {
		return nil, err
	}

	defer writer.Close()
	batch, replies := message.NewBatch(), message.NewBatch()
	for i, payload := range payloads {
		batch.Append([]byte(payload), int64(i), int64(i+1))
	}

	ctx := r.context()
	err = writer.(connectors.ReplyWriter).WriteReply(ctx, batch, 0, batch.Len(), replies)
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}

	answers := make([]string, len(payloads))
	for i := range replies.Len() {
		answers[replies.Msg(i).Ordinal] = string(replies.Payload(i))
	}

	if rows, ok := errors.AsType[*connectors.RowsError](err); ok {
		err = rows.Rows[0].Err
	}

	return answers, err
}

func TestCallersLearnWhatBecameOfTheirRequests(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	subject, conn := natsgo.NewInbox(), server.Client(t)
	r := newRun(t, message.Position{})
	r.claim.Spec.MaxRecordBytes = 10
	opened, err := r.open(newSource(t, requestReply, server.URL(), subject))
	if err != nil {
		t.Fatal(err)
	}

	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		ended <- opened.(connectors.CallServer).Serve(ctx, func(_ context.Context, batch, replies *message.Batch) error {
			switch string(batch.Payload(0)) {
			case "bad":
				return &connectors.RowsError{Rows: []connectors.RowError{{Err: errors.New("no such column")}}}
			case "later":
				return errors.New("database down")
			case "quiet":
				return nil
			}

			replies.Append(append([]byte("to "), batch.Payload(0)...), 0, 1)
			return nil
		})
	}()

	// This caller has gone before its answer comes.
	if err := conn.PublishRequest(subject, natsgo.NewInbox(), []byte("gone")); err != nil {
		t.Fatal(err)
	}

	expect(t, "answer", ask(t, conn, subject, "you"), "to you")
	expect(t, "written", ask(t, conn, subject, "quiet"), "")
	expect(t, "refused", ask(t, conn, subject, "bad"), "422")
	expect(t, "failed", ask(t, conn, subject, "later"), "503")
	expect(t, "too large", ask(t, conn, subject, strings.Repeat("x", 11)), "422")
	expect(t, "after all that", ask(t, conn, subject, "you"), "to you")
	stop()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("%v", err)
	}
}

// Hazard: a run that ends forgets its callers, who then wait for their own time limit.
func TestCallersOfARunThatEndsShouldTryAgain(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	subject, conn := natsgo.NewInbox(), server.Client(t)
	r := newRun(t, message.Position{})
	r.claim.Spec.BatchSize = 3
	opened, err := r.open(newSource(t, requestReply, server.URL(), subject))
	if err != nil {
		t.Fatal(err)
	}

	reader := opened.(connectors.CallReader)
	inbox := natsgo.NewInbox()
	answers, err := conn.SubscribeSync(inbox + ".*")
	if err != nil {
		t.Fatal(err)
	}

	for i := range 5 {
		if err := conn.PublishRequest(subject, fmt.Sprint(inbox, ".", i), []byte("x")); err != nil {
			t.Fatal(err)
		}
	}

	// Close returns only the requests that have arrived.
	harness.Eventually(t, 20*time.Second, func() error {
		if waiting := reader.Lag(); waiting < 5 {
			return fmt.Errorf("%d of 5 requests have arrived", waiting)
		}

		return nil
	})

	var position message.Position
	for read := int64(0); read < 3; {
		batch, err := reader.Read(r.context())
		if err != nil {
			t.Fatal(err)
		}

		for i := range batch.Len() {
			switch read++; read {
			case 1:
				replies := message.NewBatch()
				replies.Append([]byte("yes"), batch.Msg(i).Ordinal, batch.Msg(i).Next)
				reader.Answer(replies)
			case 2:
				reader.Refuse(batch.Msg(i).Ordinal, errors.New("no"))
				position = batch.Positions.After(batch.Msg(i))
			}
		}

		batch.Release()
	}

	if err := errors.Join(reader.Settle(r.context(), position), reader.Close()); err != nil {
		t.Fatal(err)
	}

	for i, want := range []string{" yes", "422 ", "503 ", "503 ", "503 "} {
		msg, err := answers.NextMsg(20 * time.Second)
		if err != nil {
			t.Fatal(i, err)
		}

		expect(t, msg.Subject, msg.Header.Get("Nats-Service-Error-Code")+" "+string(msg.Data), want)
	}
}

func TestARequestThatNobodyAnswersFailsAtOnce(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	r := newRun(t, message.Position{})
	_, err := r.request(newSink(t, requestReply+", request_timeout_ms: 3600000", server.URL(), natsgo.NewInbox()), "0", "1", "2")
	wantRetry(t, err, "nobody answers requests (start the service")
}

func TestALateAnswerIsNotThatOfTheNextRequest(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	subject := natsgo.NewInbox()
	var late *natsgo.Msg
	answer(t, server, subject, func(msg *natsgo.Msg) {
		if late == nil {
			late = msg
			return
		}

		_ = late.Respond([]byte("late"))
		_ = msg.Respond([]byte("now"))
	})
	r := newRun(t, message.Position{})
	sink := newSink(t, requestReply+", request_timeout_ms: 2000", server.URL(), subject)
	_, err := r.request(sink, "0")
	wantRetry(t, err, "no answer within request_timeout_ms")
	answers, err := r.request(sink, "1")
	if err != nil || answers[0] != "now" {
		t.Errorf("%q, %v", answers, err)
	}
}

// Hazard: the confirmation of the stream is passed on as the answer.
func TestAStreamIsNotTakenForTheService(t *testing.T) {
	t.Parallel()
	server := harness.NATS(t)
	stream := newStream(t, server)
	_, err := newRun(t, message.Position{}).request(newSink(t, requestReply, server.URL(), stream.subject("a")), "0")
	wantRetry(t, err, "(use a subject that no stream takes)")
}

func TestRequestsContinueAfterTheServerHasRestarted(t *testing.T) {
	t.Parallel()
	server := harness.StartNATS(t)
	in, out := newRun(t, message.Position{}), newRun(t, message.Position{})
	source, sink := newSource(t, requestReply, server.URL(), "a"), newSink(t, requestReply, server.URL(), "a")
	serve := func() <-chan error {
		t.Helper()
		reader, err := in.open(source)
		if err != nil {
			t.Fatal(err)
		}

		ended := make(chan error, 1)
		go func() {
			ended <- reader.(connectors.CallServer).Serve(t.Context(), func(_ context.Context, batch, replies *message.Batch) error {
				if string(batch.Payload(0)) == "crash" {
					server.Process().Kill()
				}

				replies.AppendFrom(batch, 0)
				return nil
			})
		}()
		return ended
	}

	ended := serve()
	_, err := out.request(sink, "crash")
	wantRetry(t, err, "connection closed")
	wantRetry(t, <-ended, "connection closed")
	server.Restart(t)
	serve()
	if answers, err := out.request(sink, "0", "1", "2"); err != nil || fmt.Sprint(answers) != "[0 1 2]" {
		t.Errorf("%q, %v", answers, err)
	}
}
