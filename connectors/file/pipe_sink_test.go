package file

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file/internal/filesink"
	"github.com/mqbridge/mqb/message/envelope"
	"github.com/mqbridge/mqb/route"
)

func TestAppendCapabilities(t *testing.T) {
	t.Parallel()
	fifo := filepath.Join(t.TempDir(), "fifo")
	must(t, mkfifo(fifo))
	for _, x := range []struct {
		cfg  Config
		want route.SinkCapabilities
	}{
		{Config{Path: "x", Fsync: "batch"}, route.SinkCapabilities{Repeat: route.RepeatByTruncation, Durable: true}},
		{Config{Path: "x", Fsync: "periodic"}, route.SinkCapabilities{Repeat: route.RepeatByTruncation, Durable: true}},
		{Config{Path: "x", Fsync: "off"}, route.SinkCapabilities{Repeat: route.RepeatByTruncation}},
		{Config{Path: "x", NameBy: "source_position"}, route.SinkCapabilities{Repeat: route.RepeatByName, Durable: true}},
		{Config{Path: "-"}, route.SinkCapabilities{}},
		{Config{Path: fifo}, route.SinkCapabilities{}},
	} {
		got := sinkCapabilities(&x.cfg)
		if got.Why == "" || got.Locality != route.NodeLocal {
			t.Errorf("%+v: %+v", x.cfg, got)
		}

		if got.Repeat != x.want.Repeat || got.Durable != x.want.Durable {
			t.Errorf("%+v: %+v", x.cfg, got)
		}
	}
}

func TestAPipeIsWrittenTo(t *testing.T) {
	t.Parallel()
	fifo := filepath.Join(t.TempDir(), "fifo")
	must(t, mkfifo(fifo))
	s, err := filesink.New(&Config{Path: fifo, Format: "csv", CSV: CSVConfig{Header: true}}, connectors.Site{Spec: &route.Spec{}})
	must(t, err)
	got := make(chan string, 1)
	go func() {
		b, _ := os.ReadFile(fifo)
		got <- string(b)
	}()
	p, err := s.Prepare(t.Context(), connectors.Partition{})
	must(t, err)
	w, err := p.Open(t.Context(), ordersClaim(1))
	must(t, err)
	if _, ok := w.(connectors.StatefulWriter); ok {
		t.Error("a pipe has no state")
	}

	second, err := p.Open(t.Context(), ordersClaim(1))
	must(t, err)
	put(t, w.(connectors.PlainWriter), `{"a":1,"b":2}`)
	put(t, second.(connectors.PlainWriter), `{"b":4,"a":3}`)
	must(t, w.Close())
	must(t, second.Close())
	if out := <-got; out != "a,b\n1,2\n3,4\n" {
		t.Errorf("%q", out)
	}

	claim := ordersClaim(1)
	claim.Spec = &route.Spec{RequiredDelivery: route.EffectivelyOnce}
	if _, err := p.Open(t.Context(), claim); connectors.Classify(err) != connectors.ClassPermanent {
		t.Errorf("%v", err)
	}

	// Without a reader, Open waits until the context ends.
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := p.Open(ctx, ordersClaim(1)); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("%v", err)
	}
}

// Several partitions have their own writers, and each write stays in one piece.
func TestDeadLettersOfSeveralPartitions(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "new", "dead.jsonl")
	must(t, os.Mkdir(filepath.Dir(path), 0o755))
	write(t, path, `{"half":`)
	s, err := filesink.New(&Config{Path: path, Format: "normal"}, connectors.Site{Spec: &route.Spec{}})
	must(t, err)
	const writers, each = 6, 30
	var wg sync.WaitGroup
	for k := range writers {
		claim := ordersClaim(1)
		claim.Leg, claim.Partition.ID = connectors.LegDeadLetters, fmt.Sprint("p", k)
		p, err := s.Prepare(t.Context(), claim.Partition)
		must(t, err)
		w, err := p.Open(t.Context(), claim)
		must(t, err)
		defer w.Close()
		wg.Go(func() {
			for i := range each {
				b := batchOf(strings.Repeat("x", 3000), "y")
				b.PutMeta(0, envelope.IDKey, fmt.Appendf(nil, "%d-%d", k, i))
				b.PutMeta(1, envelope.IDKey, fmt.Appendf(nil, "%d-%d-b", k, i))
				if err := w.(connectors.PlainWriter).Write(t.Context(), b, 0, 2); err != nil {
					t.Error(err)
				}
			}
		})
	}

	wg.Wait()
	rest, ok := strings.CutPrefix(contentOf(t, path), "{\"half\":\n")
	if !ok {
		t.Fatal("a letter was joined to the half of another one")
	}

	ids := map[string]bool{}
	for line := range strings.Lines(rest) {
		var e struct {
			ID string `json:"message_id"`
		}
		must(t, json.Unmarshal([]byte(line), &e))
		ids[e.ID] = true
	}

	if len(ids) != 2*writers*each {
		t.Errorf("%d letters, want %d", len(ids), 2*writers*each)
	}

	if left, _ := filepath.Glob(filepath.Join(filepath.Dir(path), ".*")); len(left) > 0 {
		t.Errorf("left: %q", left)
	}

	for _, cfg := range []Config{{Path: path, NameBy: "source_position"}, {Path: path + ".gz"}, {Path: path, Format: "csv"}} {
		s, err := filesink.New(&cfg, connectors.Site{Spec: &route.Spec{}})
		must(t, err)
		p, err := s.Prepare(t.Context(), connectors.Partition{})
		must(t, err)
		claim := ordersClaim(1)
		claim.Leg = connectors.LegDeadLetters
		if _, err := p.Open(t.Context(), claim); connectors.Classify(err) != connectors.ClassPermanent {
			t.Errorf("%+v: %v", cfg, err)
		}
	}
}

func TestEnvelopesWithJSONComeBackAsTheyWere(t *testing.T) {
	t.Parallel()
	payloads := []string{`{"a": 1}`, `[1,2]`, "7", "null", `"text"`, "plain", "", "\xff\x00", " {\n}\n", `{"a":`}
	want := slices.Clone(payloads)
	want[8] = "{ }"
	for _, format := range []string{"normal", "text", "envelope", "envelope_text", "json", "envelope_json"} {
		path := filepath.Join(t.TempDir(), "out")
		w := openAppender(t, Config{Path: path, Format: format}, ordersClaim(1))
		put(t, w, payloads...)
		must(t, w.Close())
		b := batchOf()
		for line := range bytes.Lines([]byte(contentOf(t, path))) {
			envelope.Add(b, bytes.TrimSuffix(line, []byte("\n")), 0, 0, strings.HasSuffix(format, "json"))
		}

		if b.Len() != len(payloads) {
			t.Fatalf("%s: %d records", format, b.Len())
		}

		for i, p := range want {
			if !strings.HasSuffix(format, "json") {
				p = payloads[i]
			}

			if got := string(b.Payload(i)); strings.TrimSpace(got) != strings.TrimSpace(p) {
				t.Errorf("%s: payload %q came back as %q", format, p, got)
			}
		}
	}

	// mq-bridge writes bytes that are not text like this.
	b := batchOf()
	envelope.Add(b, []byte(`{"message_id":"1","payload":[112,255],"metadata":{"mq_bridge.payload_bytes":"1"}}`), 0, 0, false)
	if got := b.Payload(0); string(got) != "p\xff" || b.MetaLen(0) != 1 {
		t.Errorf("%q", got)
	}
}

func mkfifo(path string) error { return exec.Command("mkfifo", path).Run() }

// The writers of a pipe share an encoder, which once made all ids from the first partition.
func TestPartitionsThatShareAPipeHaveTheirOwnMessageIDs(t *testing.T) {
	t.Parallel()
	fifo := filepath.Join(t.TempDir(), "fifo")
	must(t, mkfifo(fifo))
	pipe, err := os.OpenFile(fifo, os.O_RDWR, 0)
	must(t, err)
	defer pipe.Close()

	s, err := filesink.New(&Config{Path: fifo}, connectors.Site{Spec: &route.Spec{}})
	must(t, err)
	for _, partition := range []string{"a", "b"} {
		claim := ordersClaim(1)
		claim.Partition.ID = partition
		w, err := connectors.OpenPlain[connectors.PlainWriter](t.Context(), s, claim, "", "")
		must(t, err)
		put(t, w, "x")
		must(t, w.Close())

		line, err := bufio.NewReader(pipe).ReadString('\n')
		must(t, err)
		identity := claim.Identity()
		if want := uuid.UUID(identity.MessageID(0)).String(); !strings.Contains(line, want) {
			t.Errorf("partition %s: %s lacks the id %s", partition, line, want)
		}
	}
}
