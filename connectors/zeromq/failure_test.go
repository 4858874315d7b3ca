//go:build servers

package zeromq_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
	"github.com/mqbridge/mqb/test/storm"
)

// dialAs connects as a socket of this kind, and sends frames.
func dialAs(t *testing.T, kind, url, frames string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(url, "tcp://"))
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(patience))
	greeting := "\xff\x00\x00\x00\x00\x00\x00\x00\x00\x7f\x03\x00NULL" + strings.Repeat("\x00", 48)
	if _, err := fmt.Fprintf(conn, "%s\x04%c\x05READY\x0bSocket-Type\x00\x00\x00%c%s%s", greeting, 22+len(kind), len(kind), kind, frames); err != nil {
		t.Fatal(err)
	}

	return conn
}

func TestAHeartbeatBetweenTwoFramesDoesNotCutTheMessage(t *testing.T) {
	t.Parallel()
	url := freeURL(t)
	reader := openReader(t, newSource(t, "url: %q, bind: true", url), newClaim(t))
	defer reader.Close()
	dialAs(t, "PUSH", url, "\x01\x09"+`{"a":"b"}`+"\x04\x07\x04PING\x00\x00"+"\x00\x01x")
	if got := read(t, reader, 1); got[0] != "x a=b" {
		t.Errorf("got %q", got)
	}
}

// Hazard: each subscriber could store a thousand topics of twice max_record_bytes.
func TestASubscriberWithAHugeTopicIsDisconnected(t *testing.T) {
	t.Parallel()
	url := freeURL(t)
	openWriter(t, newSink(t, "url: %q, bind: true, socket_type: pub", url))
	conn := dialAs(t, "SUB", url, "\x02\x00\x00\x00\x00\x00\x01\x00\x00")
	if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the connection stays open")
	}
}

func TestSentMessagesAreNotRepeatedAfterALostConnection(t *testing.T) {
	t.Parallel()
	url := freeURL(t)
	writer := openWriter(t, newSink(t, "url: %q, bind: true", url))
	conn := dialAs(t, "PULL", url, "")
	go func() {
		_, _ = io.CopyN(io.Discard, conn, 1000)
		_ = conn.Close()
	}()

	err := writer.Write(testContext(t), newBatch("a", strings.Repeat("x", 16<<20), "b"), 0, 3)
	if failed, ok := errors.AsType[*connectors.RowsError](err); !ok || len(failed.Rows) != 2 || failed.Rows[0].Index != 1 {
		t.Errorf("want messages 1 and 2 to fail: %v", err)
	}
}

// Hazard: the route waited for a full peer, and nothing said why it stood still.
func TestAFullPeerIsNamedAndTakesTheRestLater(t *testing.T) {
	t.Parallel()
	url, p := freeURL(t), runs.NewPartition(t)
	writer := p.Writer(newSink(t, "url: %q, bind: true", url))
	conn := dialAs(t, "PULL", url, "")
	ctx, written := testContext(t), make(chan error, 1)
	go func() { written <- writer.Write(ctx, newBatch(strings.Repeat("x", 16<<20)), 0, 1) }()
	harness.Eventually(t, patience, func() error {
		if log := p.Log.String(); !strings.Contains(log, "its queue is full") {
			return fmt.Errorf("the log has %q", log)
		}

		return nil
	})

	go func() { _, _ = io.Copy(io.Discard, conn) }()
	if err := <-written; err != nil {
		t.Error(err)
	}
}

// ZeroMQ has no server, so the peers on both sides restart.
func TestNothingIsRepeatedInAStorm(t *testing.T) {
	t.Parallel()
	from, to := freeURL(t), freeURL(t)
	in, out := newPeer(t, "PUSH", "bind", from), newPeer(t, "PULL", "bind", to)
	receivers := []*peer{out}
	storm.Run(t, storm.Storm{
		Input:    fmt.Sprintf("zeromq: {url: %q, format: raw}", from),
		Output:   fmt.Sprintf("zeromq: {url: %q, format: raw}", to),
		Messages: 4000,
		Publish: func(payloads []string) {
			for _, payload := range payloads {
				in.send(payload)
			}
		},
		Collect: func() (payloads []string) {
			for _, receiver := range receivers {
				for len(receiver.arrived) > 0 {
					payloads = append(payloads, receiver.next()...)
				}
			}

			return payloads
		},
		Restart: func() {
			out.kill()
			in.kill()
			in, out = newPeer(t, "PUSH", "bind", from), newPeer(t, "PULL", "bind", to)
			receivers = append(receivers, out)
		},
	})
}
