//go:build servers

package ibmmq_test

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"testing"

	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

// The outcomes of a message in the encoding of AMQP 1.0.
const (
	accepted      = "\x00\x53\x24\x45"
	rejected      = "\x00\x53\x25\x45"
	released      = "\x00\x53\x26\x45"
	modified      = "\x00\x53\x27\xc0\x02\x01\x41"
	undeliverable = "\x00\x53\x27\xc0\x03\x02\x41\x41"
)

// newFront returns an address for one connection to a broker. The broker stores all messages, but its first
// answers are replaced by outcomes.
func newFront(t *testing.T, broker string, outcomes ...string) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	server, err := net.Dial("tcp", broker)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _, _ = listener.Close(), server.Close() })
	go func() {
		client, err := listener.Accept()
		if err != nil {
			return
		}

		defer client.Close()
		go func() { _, _ = io.Copy(server, client) }()
		for frame, err := readFrame(server); err == nil; frame, err = readFrame(server) {
			if head, isAccepted := bytes.CutSuffix(frame, []byte(accepted)); isAccepted && len(outcomes) > 0 {
				frame = append(head, outcomes[0]...)
				binary.BigEndian.PutUint32(frame, uint32(len(frame)))
				frame[12] += byte(len(outcomes[0]) - len(accepted)) // the size of the list of fields
				outcomes = outcomes[1:]
			}

			_, _ = client.Write(frame)
		}
	}()

	return listener.Addr().String()
}

func readFrame(from io.Reader) ([]byte, error) {
	frame := make([]byte, 8)
	if _, err := io.ReadFull(from, frame); err != nil || bytes.HasPrefix(frame, []byte("AMQP")) {
		return frame, err
	}

	frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame)-8)...)
	_, err := io.ReadFull(from, frame[8:])
	return frame, err
}

func TestAMessageThatIsReleasedOrModifiedWaits(t *testing.T) {
	t.Parallel()
	queue := newQueue(t, harness.Artemis(t))
	for _, outcome := range []string{released, modified} {
		err := runs.NewPartition(t).Write(runs.Sink(t, queue.keysAt(newFront(t, queue.server.Addr, outcome))), "a")
		runs.WantRetry(t, err, "has not taken the message")
		if batches.IsUndecided(err) {
			t.Errorf("%x: the message is suspected: %v", outcome, err)
		}
	}
}

// Hazard: a message that the broker doesn't want again blocked its route.
func TestAnUndeliverableMessageIsBadWhileOthersPass(t *testing.T) {
	t.Parallel()
	queue := newQueue(t, harness.Artemis(t))
	front := newFront(t, queue.server.Addr, undeliverable, accepted, undeliverable)
	wantBad(t, runs.NewPartition(t).Write(runs.Sink(t, queue.keysAt(front)), "poison", "a"), map[int]string{0: "refused the message"})
}

func TestMessagesAreRepeatedOnlyIfAnEarlierOneOfTheirKeyPassesLater(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		retry string
		want  []string
	}{
		{accepted, []string{"old", "other", "new", "old", "new"}},
		{rejected, []string{"old", "other", "new", "old"}},
	} {
		queue, p := newQueue(t, harness.Artemis(t)), runs.NewPartition(t)
		batch := runs.Batch()
		for m, payload := range []string{"old", "other", "new"} {
			batch.Append([]byte(payload), int64(m), int64(m+1))
			batch.SetKey([]byte{byte(m % 2)})
		}

		front := newFront(t, queue.server.Addr, rejected, accepted, accepted, c.retry)
		err := p.Writer(runs.Sink(t, queue.keysAt(front))).Write(p.Timeout(), batch, 0, 3)
		if got := bodies(queue.takeAll()); !slices.Equal(got, c.want) || (err == nil) != (c.retry == accepted) {
			t.Errorf("the queue has %q, want %q: %v", got, c.want, err)
		}
	}
}
