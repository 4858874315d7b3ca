package middleware_test

import (
	"encoding/base64"
	"errors"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

func TestPackedMessagesAreUnpacked(t *testing.T) {
	t.Parallel()
	texts := []string{`{"id":0}`, "", "a\nb", strings.Repeat("x", 300), `{"id":4}`}
	for config, want := range map[string]int{"{}": 1, "{format: benthos_binary}": 1, "{max_messages: 2}": 3, "{max_bytes: 1, drop_message_id: true}": 5} {
		b := records(0, texts...)
		b.PutMeta(1, "k", []byte("v"))
		b.PutMeta(1, route.SourcePrefix+"x", []byte("of this hop"))
		if err := buildOn(t, "output", "pack: "+config, "stop").Process(t.Context(), b); err != nil {
			t.Fatal(err)
		}

		if b.Len() != want {
			t.Errorf("%s: %d messages", config, b.Len())
		}

		if count, _ := b.Meta(0, "mqb.pack.count"); want == 1 && (string(count) != "5" || b.Msg(0).Next != 5) {
			t.Errorf("%s: count %s, next record %d", config, count, b.Msg(0).Next)
		}

		format := "{}"
		if strings.Contains(config, "benthos") {
			format = config
		}

		pass(t, build(t, "unpack: "+format, "stop"), b, strings.Join(texts, " "))
		ids := map[string]bool{}
		for i := range b.Len() {
			id, _ := b.Meta(i, route.MessageIDKey)
			ids[string(id)] = len(id) == 16
		}

		if len(ids) != len(texts) {
			t.Errorf("%s: the messages have %d ids", config, len(ids))
		}

		if v, _ := b.Meta(1, "k"); format == "{}" && string(v) != "v" {
			t.Errorf("%s: metadata %q", config, v)
		}

		if _, ok := b.Meta(1, route.SourcePrefix+"x"); ok {
			t.Errorf("%s: metadata of another hop was passed on", config)
		}
	}
}

// A message that mq-bridge 1.2.0 has packed.
func TestAMessageOfMQBridgeIsUnpacked(t *testing.T) {
	t.Parallel()
	packed, err := base64.StdEncoding.DecodeString("TVFCMQEAAwAC8ykdkh4Purgycq9K/oOiAQh7ImlkIjoxfQEZbXFfYnJpZGdlLm9yaWdpbmFsX2Zvcm1hdANyYXeGJkNb/0M2jW5yr0r+g6IBFXsiaWQiOjIsIngiOiJow6lsbG8ifQEZbXFfYnJpZGdlLm9yaWdpbmFsX2Zvcm1hdANyYXc=")
	if err != nil {
		t.Fatal(err)
	}

	b := records(7, string(packed))
	pass(t, build(t, "unpack: {}", "stop"), b, `{"id":1} {"id":2,"x":"héllo"}`)
	if format, _ := b.Meta(1, "mq_bridge.original_format"); string(format) != "raw" || b.Msg(1).Ordinal != 7 {
		t.Errorf("metadata %q, ordinal %d", format, b.Msg(1).Ordinal)
	}
}

func TestWhatIsNotPackedIsRefused(t *testing.T) {
	t.Parallel()
	good := records(0, "a", "b")
	if err := buildOn(t, "output", "pack: {}", "stop").Process(t.Context(), good); err != nil {
		t.Fatal(err)
	}

	packed := string(good.Payload(0))
	texts := []string{packed, "plain", packed[:len(packed)-1], packed + "x", "", packed}
	b := records(0, texts...)
	err := build(t, "unpack: {}", "drop").Process(t.Context(), b)
	var rows *connectors.RowsError
	if !errors.As(err, &rows) || len(rows.Rows) != 4 || b.Len() != 8 || string(b.Payload(rows.Rows[0].Index)) != "plain" {
		t.Errorf("%d messages, %v", b.Len(), err)
	}

	b = records(0, texts...)
	pass(t, build(t, "unpack: {on_error: drop}", "stop"), b, "a b a b")
	if b.Dropped != 4 {
		t.Errorf("%d dropped", b.Dropped)
	}

	if err := build(t, "unpack: {max_messages: 1}", "stop").Process(t.Context(), records(0, packed)); err == nil || !strings.Contains(err.Error(), "more than max_messages") {
		t.Error(err)
	}
}

func TestPackAcceptsALongHexadecimalID(t *testing.T) {
	t.Parallel()
	b := records(0, "a")
	b.PutMeta(0, route.MessageIDKey, []byte(strings.Repeat("ab", 20)))
	if err := buildOn(t, "output", "pack: {}", "stop").Process(t.Context(), b); err != nil {
		t.Fatal(err)
	}

	pass(t, build(t, "unpack: {}", "stop"), b, "a")
}

// Hazard: the output takes only the first packed message, and the position passes a record
// whose other part is in the second one.
func TestThePositionStaysBeforeARecordThatIsInTwoPackedMessages(t *testing.T) {
	t.Parallel()
	b := records(0, "0", "1a", "1b", "2")
	b.Msg(2).Ordinal, b.Msg(2).Next = 1, 2
	if err := buildOn(t, "output", "pack: {max_messages: 2}", "stop").Process(t.Context(), b); err != nil {
		t.Fatal(err)
	}

	if b.CutBefore(1); b.End.Compare(after(1)) != 0 {
		t.Errorf("reading resumes at %s", b.End.Sort)
	}
}

// Hazard: an output that drops repeated ids keeps only the first one.
func TestPackedMessagesOfOneRecordHaveDifferentIDs(t *testing.T) {
	t.Parallel()
	b := records(0, "0a", "0b")
	b.Msg(1).Ordinal, b.Msg(1).Next = 0, 1
	if err := buildOn(t, "output", "pack: {max_messages: 1}", "stop").Process(t.Context(), b); err != nil {
		t.Fatal(err)
	}

	if route.MessageID(b, 0, "r") == route.MessageID(b, 1, "r") {
		t.Error("both have the same id")
	}
}

// Hazard: only the second packed message is written. The next run packs both records into one
// message, which the output drops as a repeat.
func TestRecordsThatArePackedDifferentlyGetAnotherID(t *testing.T) {
	t.Parallel()
	idsOfLast := func(size string, from int64) (derived [16]byte, own string) {
		b := records(from, "x", "x")
		if err := buildOn(t, "output", "pack: {format: benthos_binary, max_messages: "+size+"}", "stop").Process(t.Context(), b); err != nil {
			t.Fatal(err)
		}

		id, _ := b.Meta(b.Len()-1, route.MessageIDKey)
		return route.MessageID(b, b.Len()-1, "r"), string(id)
	}

	derived, own := idsOfLast("1", 0)
	for _, next := range []struct {
		size   string
		from   int64
		isSame bool
	}{{"1", 0, true}, {"2", 0, false}, {"1", 2, false}} {
		if d, o := idsOfLast(next.size, next.from); (d == derived) != next.isSame || (o == own) != next.isSame {
			t.Errorf("%+v: ids %x and %q after %x and %q", next, d, o, derived, own)
		}
	}
}

func TestUnpackedMessagesKeepTheirIDsWhenAQueueDeliversThemAgain(t *testing.T) {
	t.Parallel()
	ids := map[string]bool{}
	for delivery, id := range []string{"first", "second", "first"} {
		b := records(0, "\x00\x00\x00\x02\x00\x00\x00\x01a\x00\x00\x00\x01b")
		b.Msg(0).Ordinal = int64(delivery)
		b.AddText(route.MessageIDKey, id)
		pass(t, build(t, "unpack: {format: benthos_binary}", "stop"), b, "a b")
		for i := range b.Len() {
			own, _ := b.Meta(i, route.MessageIDKey)
			ids[string(own)] = true
		}
	}

	if len(ids) != 4 {
		t.Errorf("4 different messages have %d ids", len(ids))
	}
}
