//go:build servers

package ibmmq_test

import (
	"context"
	"math"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

// foreignValues replaces strings with values of the same length that the library can't send.
var foreignValues = strings.NewReplacer(
	"\xa1\x03CHR", "\x73\x00\x00\x00c",
	"\xa1\x07DECIMAL", "\x84\x31\xc0\x00\x00\x00\x00\x00\x05",
	"\xa1\x06BINARY", "\xa0\x06binary",
	"\xa1\x09DESCRIBED", "\x00\xa3\x03x:y\xa0\x03abc",
)

type foreignConn struct{ net.Conn }

func (c foreignConn) Write(frame []byte) (int, error) {
	return c.Conn.Write([]byte(foreignValues.Replace(string(frame))))
}

// newForeignQueue returns a queue whose sender applies foreignValues.
func newForeignQueue(t *testing.T) *queue {
	t.Helper()
	q := newQueue(t, harness.Artemis(t))
	socket, err := net.Dial("tcp", q.server.Addr)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = socket.Close() })
	conn, err := amqp.NewConn(t.Context(), foreignConn{socket}, &amqp.ConnOptions{SASLType: amqp.SASLTypeAnonymous()})
	if err != nil {
		t.Fatal(err)
	}

	session, err := conn.NewSession(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}

	if q.sender, err = session.NewSender(t.Context(), q.name, nil); err != nil {
		t.Fatal(err)
	}

	return q
}

func TestStructuredBodiesBecomeJSON(t *testing.T) {
	t.Parallel()
	queue, p := newForeignQueue(t), runs.NewPartition(t)
	reader := p.Open(runs.Source(t, queue.keys()))
	defer reader.Close()
	for want, value := range map[string]any{
		`["a b","c"]`:                              []string{"a b", "c"},
		`{"1":"a b","2":"Yw=="}`:                   map[any]any{1: "a b", 2: []byte("c")},
		`{"1":"a","1":"b"}`:                        map[any]any{1: "a", "1": "b"},
		`["NaN","-Inf",0.1,null,true,{},[]]`:       []any{math.NaN(), math.Inf(-1), float32(0.1), nil, true, map[string]any{}, []any{}},
		`["01000000-0000-0000-0000-000000000000"]`: []amqp.UUID{{1}},
		`{"at":"1970-01-01T00:00:01Z"}`:            map[string]any{"at": time.Unix(1, 0)},
		`{"descriptor":"x:y","value":"YWJj"}`:      "DESCRIBED",
	} {
		queue.send(&amqp.Message{Value: value})
		if got, err := p.Read(reader, 1, 1); err != nil || got[0] != want {
			t.Errorf("%s, %v, want %s", got, err, want)
		}
	}
}

// Hazard: the library ended the link at such a message. Each run then repeated the messages before it.
func TestUndecodableMessagesDoNotBlockTheQueue(t *testing.T) {
	t.Parallel()
	queue, p := newForeignQueue(t), runs.NewPartition(t)
	large := strings.Repeat("0123456789", 30_000) // several frames
	queue.send(
		&amqp.Message{Value: "first"},
		&amqp.Message{Value: "precious", ApplicationProperties: map[string]any{"a": "CHR"}},
		&amqp.Message{Value: []any{"DECIMAL", "precious"}},
		&amqp.Message{Value: map[string]any{"BINARY": "precious"}},
		&amqp.Message{Value: map[string]any{"DESCRIBED": "precious"}},
		&amqp.Message{Value: large},
	)
	reader := p.Open(runs.Source(t, queue.keys()))
	got, err := p.Read(reader, 2, 1)
	_ = reader.Close()
	if len(got) != 1 || err == nil || !strings.Contains(err.Error(), "char not implemented") {
		t.Fatalf("without a dlq: %.80q, %v", got, err)
	}

	rejected := 0
	p.Claim.Reject = func(_ context.Context, bad connectors.BadRecord) error {
		rejected += strings.Count(string(bad.Payload), "precious")
		return nil
	}
	reader = p.Open(runs.Source(t, queue.keys()))
	got, err = p.Read(reader, 1, 1)
	_ = reader.Close()
	if err != nil || got[0] != large || rejected != 4 {
		t.Fatalf("%.80q, %d rejected, %v", got, rejected, err)
	}

	if left := queue.takeAll(); len(left) > 0 {
		t.Errorf("%d messages are left", len(left))
	}
}
