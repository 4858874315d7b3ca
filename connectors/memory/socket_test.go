package memory

import (
	"bytes"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

func openSocketWriter(t *testing.T, path string) connectors.PlainWriter {
	t.Helper()
	p, err := socketSink{path}.Prepare(t.Context(), connectors.Partition{})
	if err != nil {
		t.Fatal(err)
	}

	w, err := p.Open(t.Context(), connectors.Claim{Gate: func() error { return nil }})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = w.Close() })
	return w.(connectors.PlainWriter)
}

func openSocketReader(t *testing.T, path string, epoch uint64) (connectors.Reader, error) {
	t.Helper()
	s := &socketSource{path: path, node: "n1", capacity: 10}
	return s.Open(t.Context(), claim(t, s, message.Position{}, epoch))
}

// Hazard: the process that reads dies after it has taken a message, and the sender believes that
// it was written.
func TestAMessageCountsAsSentOnlyWhenTheOtherProcessHasWrittenIt(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	reader, err := openSocketReader(t, path, 1)
	if err != nil {
		t.Fatal(err)
	}

	batch := message.NewBatch()
	batch.Append([]byte("a"), 0, 1)
	batch.SetKey([]byte("k"))
	batch.AddMeta("kind", []byte("x"))
	batch.Append(nil, 1, 2)
	sent := make(chan error, 1)
	w := openSocketWriter(t, path)
	go func() { sent <- w.Write(t.Context(), batch, 0, 2) }()
	got := 0
	for got < 2 {
		b, err := reader.Read(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		if kind, _ := b.Meta(0, "kind"); got == 0 && (string(b.Payload(0)) != "a" || string(b.Key(0)) != "k" || string(kind) != "x") {
			t.Errorf("got %q %q %q", b.Payload(0), b.Key(0), kind)
		}

		got += b.Len()
		b.Release()
	}

	_ = reader.Close() // without settling
	if err := <-sent; connectors.Classify(err) != connectors.ClassConnection {
		t.Errorf("the sender was told: %v", err)
	}
}

// Hazard: a file at the path is taken for a socket that a crash has left, and is deleted.
func TestOnlyASocketIsReplaced(t *testing.T) {
	path := filepath.Join(t.TempDir(), "orders.csv")
	if err := os.WriteFile(path, []byte("data"), 0o600); err != nil {
		t.Fatal(err)
	}

	if _, err := openSocketReader(t, path, 1); err == nil || !strings.Contains(err.Error(), "not a socket") {
		t.Errorf("open: %v", err)
	}

	if text, err := os.ReadFile(path); err != nil || string(text) != "data" {
		t.Errorf("the file has %q: %v", text, err)
	}
}

// Hazard: a second process deletes the socket of a live one, and takes its messages.
func TestTheSocketOfALiveProcessIsNeverTakenAway(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	first, err := openSocketReader(t, path, 1)
	if err != nil {
		t.Fatal(err)
	}

	if _, err := openSocketReader(t, path, 2); err == nil || !strings.Contains(err.Error(), "another process reads") {
		t.Errorf("a second reader: %v", err)
	}

	// A crash leaves the file.
	_ = first.Close()
	crashed, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
	if err != nil {
		t.Fatal(err)
	}

	crashed.SetUnlinkOnClose(false)
	_ = crashed.Close()

	next, err := openSocketReader(t, path, 3)
	if err != nil {
		t.Fatalf("a socket that nobody serves is in the way: %v", err)
	}

	_ = next.Close()
}

func FuzzFramesOfASender(f *testing.F) {
	batch := message.NewBatch()
	batch.Append([]byte("payload"), 0, 1)
	batch.AddMeta("name", []byte("value"))
	f.Add(appendFrame(nil, batch, 0))
	f.Add([]byte{0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, data []byte) {
		m, err := readFrame(bytes.NewReader(data))
		if err == nil && len(m.Payload) > len(data) {
			t.Error("more was read than sent")
		}
	})
}
