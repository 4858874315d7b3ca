//go:build servers

package redisstreams_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

func readBatch(p *runs.Partition, reader connectors.Reader) *message.Batch {
	p.Helper()
	batch, err := reader.Read(p.Timeout())
	if err != nil {
		p.Fatal(err)
	}

	p.Cleanup(batch.Release)

	return batch
}

// Hazard: entries without the field payload were acknowledged, and arrived empty.
func TestEntriesOfOtherProducersArriveAsJSON(t *testing.T) {
	t.Parallel()
	server, stream := harness.Redis(t), newStream()
	server.Must(t, "XADD", stream, "*", "order", `id "1"`, "amount", "5")
	server.Must(t, "XADD", stream, "*", "tag", "b", "empty", "", "tag", "a", "raw", "\xff\x00", "\xfe", "x")
	server.Must(t, "XADD", stream, "*", "payload", "", "kind", "empty on purpose")
	want := []string{`{"order":"id \"1\"","amount":"5"}`, `{"tag":["b","a"],"empty":"","raw":{"base64":"/wA="},"base64:/g==":"x"}`, ""}

	for _, keys := range []string{"read_from_start: true", "no_group: true"} {
		p := runs.NewPartition(t)
		batch := readBatch(p, openReader(p, server.Addr, stream, keys))
		for m := range want {
			if got := string(batch.Payload(m)); got != want[m] {
				t.Errorf("%s: got %s, want %s", keys, got, want[m])
			}
		}

		if amount, _ := batch.Meta(0, "amount"); string(amount) != "5" {
			t.Errorf("%s: the metadata amount is %q", keys, amount)
		}
	}
}

func faithfulPartition(t *testing.T) *runs.Partition {
	p := runs.NewPartition(t)
	p.Claim.Spec.FaithfulCopy, p.Claim.Dropped = true, new(connectors.DroppedFields)

	return p
}

func TestAFaithfulCopyHasTheSameFields(t *testing.T) {
	t.Parallel()
	const count = 300

	server, from := harness.Redis(t), newStream()
	client, random := server.Client(t), rand.New(rand.NewPCG(1, 2))
	names := []string{"payload", "mqb_message_id", "a", "a", "b", "", "\xff:", route.MessageIDKey, faithful.Timestamp, route.SourcePrefix + "redis_layout"}
	for range count {
		words := []string{"XADD", from, "*"}
		for range 1 + random.IntN(7) {
			value := make([]byte, []int{0, 1, 16, 200}[random.IntN(4)])
			for k := range value {
				value[k] = byte(random.UintN(256))
			}

			words = append(words, names[random.IntN(len(names))], string(value))
		}

		command(t, client, words...)
	}

	for _, keys := range []string{"read_from_start: true", "no_group: true"} {
		p, to := faithfulPartition(t), newStream()
		reader, writer := openReader(p, server.Addr, from, keys), p.Writer(runs.Sink(t, fmt.Sprintf("redis_streams: {url: %q, stream: %s}", server.URL(), to)))
		for copied := 0; copied < count; {
			batch := readBatch(p, reader)
			if err := writer.Write(p.Timeout(), batch, 0, batch.Len()); err != nil {
				t.Fatal(err)
			}

			copied += batch.Len()
		}

		got := entriesOf(t, server, to)
		for m, want := range entriesOf(t, server, from) {
			if !slices.Equal(got[m], want) {
				t.Fatalf("%s: entry %d is %.40q, want %.40q", keys, m, got[m], want)
			}
		}

		if lost := p.Claim.Dropped.Counts(); !maps.Equal(lost, map[string]int64{"redis.entry_id": count, "timestamp": count}) {
			t.Errorf("%s: the losses are %v", keys, lost)
		}
	}
}

func TestAFaithfulCopyKeepsWhatTheRouteHasChanged(t *testing.T) {
	t.Parallel()
	server, from, to, p := harness.Redis(t), newStream(), newStream(), faithfulPartition(t)
	server.Must(t, "XADD", from, "1-0", "a", "1", "payload", "old", "b", "2")
	server.Must(t, "XADD", from, "1700000000000-0", "a", "1")

	batch := readBatch(p, openReader(p, server.Addr, from, "no_group: true"))
	for m, want := range []string{"", "1700000000000"} {
		if got, _ := batch.Meta(m, faithful.Timestamp); string(got) != want {
			t.Errorf("entry %d has the time %q, want %q", m, got, want)
		}

		batch.SetPayload(m, []byte("new"+strconv.Itoa(m)))
	}

	batch.Append([]byte("from another system"), 0, 1)
	batch.SetKey([]byte("key"))
	batch.AddText("c", "3")
	if err := p.Writer(runs.Sink(t, fmt.Sprintf("redis_streams: {url: %q, stream: %s}", server.URL(), to))).Write(p.Timeout(), batch, 0, 3); err != nil {
		t.Fatal(err)
	}

	want := [][]string{{"a", "1", "payload", "new0", "b", "2"}, {"a", "1", "payload", "new1"}, {"payload", "from another system", "c", "3"}}
	if got := entriesOf(t, server, to); !slices.EqualFunc(got, want, slices.Equal) || p.Claim.Dropped.Counts()["key"] != 1 {
		t.Errorf("got %q, want %q; the losses are %v", got, want, p.Claim.Dropped.Counts())
	}
}
