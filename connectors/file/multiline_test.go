package file

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func joining(wait time.Duration) Config {
	return Config{Format: "raw", Multiline: &MultilineConfig{FirstLine: `^\d$`, MaxLines: 4, Wait: wait}}
}

// wantJoined reads what is there. Records are written as NUMBER:PAYLOAD.
func wantJoined(t *testing.T, reader connectors.Reader, want ...string) (end message.Position) {
	t.Helper()
	var got []string
	for {
		b, err := reader.Read(t.Context())
		if errors.Is(err, connectors.ErrEndOfInput) {
			break
		}

		must(t, err)
		for i := range b.Len() {
			got = append(got, fmt.Sprintf("%d:%s", b.Msg(i).Ordinal, b.Payload(i)))
		}

		end = b.End
		b.Release()
	}

	if !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}

	return end
}

func addToLog(t *testing.T, path, text string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY|os.O_CREATE, 0o600)
	must(t, err)
	_, err = f.WriteString(text)
	must(t, errors.Join(err, f.Close()))
}

func TestLinesAreJoinedInEachFormOfAFile(t *testing.T) {
	t.Parallel()
	const text = "orphan\r\n1\r\n a\r\n\r\n2\r\n3\r\n b"
	for content, compression := range map[string]string{text: "", "\ufeff" + text: "", string(pack(t, compress.Gzip, text)): "gzip"} {
		cfg := joining(time.Hour)
		cfg.Compression = compression
		r := newRig(t, cfg, content)
		r.spec.ExitOnEmpty = true
		wantJoined(t, r.mustOpen(message.Position{}), "0:orphan\r", "3:1\r\n a\r\n\r", "4:2\r", "6:3\r\n b")
	}
}

func TestTheLastRecordOfALogWaitsForMoreLines(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, joining(time.Minute), "1\n a\n2\n b\n")
		reader := r.mustOpen(message.Position{})
		wantJoined(t, reader, "1:1\n a")
		if state := reader.IdleState(); !state.IsBusy || state.Waits == "" {
			t.Errorf("the partition may sleep, or its file be deleted: %+v", state)
		}

		// Each line starts the wait again, and half a line has no time limit.
		time.Sleep(59 * time.Second)
		addToLog(t, r.path, " c\n")
		wantJoined(t, reader)
		time.Sleep(59 * time.Second)
		wantJoined(t, reader)
		addToLog(t, r.path, " d")
		wantJoined(t, reader)
		time.Sleep(time.Hour)
		wantJoined(t, reader)

		addToLog(t, r.path, "\n")
		wantJoined(t, reader)
		time.Sleep(time.Minute)
		wantJoined(t, reader, "5:2\n b\n c\n d")
		if state := reader.IdleState(); state.IsBusy || state.Waits != "" {
			t.Errorf("the partition stays awake: %+v", state)
		}

		addToLog(t, r.path, " late\n3\n")
		wantJoined(t, reader, "6: late")
	})
}

func TestARestartReadsAnUnfinishedRecordFromItsFirstLine(t *testing.T) {
	t.Parallel()
	r := newRig(t, joining(time.Hour), "1\n2\n a\n")
	end := wantJoined(t, r.mustOpen(message.Position{}), "0:1")
	addToLog(t, r.path, " b\n3\n")
	wantJoined(t, r.mustOpen(end), "3:2\n a\n b")

	// The earlier run has waited long enough, and promised a part with the first two lines.
	r.intents = []checkpoint.Intent{{End: records.Position{Offset: 7, Record: 3}.Encode()}}
	wantJoined(t, r.mustOpen(end), "2:2\n a", "3: b")
}

func TestARotationEndsTheLastRecord(t *testing.T) {
	t.Parallel()
	for _, isCopy := range []bool{false, true} {
		r := newRig(t, joining(time.Hour), "1\n2\n a\n")
		r.mustOpen(message.Position{})
		wantJoined(t, r.log, "0:1")

		addToLog(t, r.path, " b\n")
		if isCopy {
			addToLog(t, r.path+".1", contentOf(t, r.path))
			must(t, os.Truncate(r.path, 0))
		} else {
			must(t, os.Rename(r.path, r.path+".1"))
		}

		addToLog(t, r.path, "3\n c\n4\n")
		wantJoined(t, r.log, "3:2\n a\n b", "5:3\n c")
	}
}

func TestAPipeEndsItsLastRecordAfterTheWait(t *testing.T) {
	t.Parallel()
	r, source := fifo(t, joining(time.Millisecond))
	reader, err := r.openPipe(source, message.Position{})
	must(t, err)
	defer reader.Close()

	writer, err := os.OpenFile(r.path, os.O_WRONLY, 0)
	must(t, err)
	defer writer.Close()
	_, err = writer.WriteString("1\n a\n")
	must(t, err)

	b, err := reader.Read(t.Context())
	must(t, err)
	defer b.Release()
	if b.Len() != 1 || string(b.Payload(0)) != "1\n a" {
		t.Errorf("got %d records, and first %q", b.Len(), b.Payload(0))
	}
}

func TestMultilineNeedsAnInputOfPlainLines(t *testing.T) {
	t.Parallel()
	csv, broken := joining(1), joining(1)
	csv.Format, broken.Multiline.FirstLine = "csv", "("
	for want, errs := range map[string][]error{
		"only on an input": new(joining(1)).Validate(route.Output), "set format: raw": csv.Validate(route.Input), "first_line: error parsing": broken.Validate(route.Input),
	} {
		if got := fmt.Sprint(errs); !strings.Contains(got, want) {
			t.Errorf("got %s, want %q", got, want)
		}
	}
}

// joinByModel follows the manual. It leaves out the lines that are too large.
func joinByModel(text string, maxBytes int) (joined []string) {
	firstLine, lines := regexp.MustCompile(`^\d\r?$`), 0
	for line := range strings.Lines(text) {
		line = strings.TrimSuffix(line, "\n")
		switch last := len(joined) - 1; {
		case len(line) > maxBytes:
			lines = 0
		case lines == 0, lines == 4, firstLine.MatchString(line), len(joined[last])+1+len(line) > maxBytes:
			joined, lines = append(joined, line), 1
		default:
			joined[last], lines = joined[last]+"\n"+line, lines+1
		}
	}

	return joined
}

// Each x of the text is a long word, so that records exceed buffers and limits.
func FuzzJoinedLinesAreTheSameAfterEachRestart(f *testing.F) {
	f.Add("a\n1\nb\nc\nd\ne\nf\n2\n\n3", uint16(100), uint8(1))
	f.Add("1\nxx\nxx\nxx\n2\nxxxxxxxxxxxxxxx\ny\n3\nxxxxx\n4\nxxxxxx", uint16(10000), uint8(1))
	f.Add("1\nab\nabc\nabcd\nabcde\n2\n", uint16(4), uint8(3))
	f.Fuzz(func(t *testing.T, text string, maxBytes uint16, batchSize uint8) {
		if len(text) > 200 || strings.ContainsFunc(text, func(r rune) bool { return r > '~' || r < '\n' }) {
			return // it may look like another encoding, as in TestAnEmptyFileThatIsFollowedMayBecomeUTF16
		}

		text = "0\n" + strings.ReplaceAll(text, "x", strings.Repeat("x", 2000))
		r := newRig(t, joining(time.Hour), text)
		r.spec.ExitOnEmpty, r.spec.MaxRecordBytes, r.spec.BatchSize = true, int64(cmp.Or(maxBytes, 1)), int(batchSize)
		want := joinByModel(text, int(r.spec.MaxRecordBytes))

		for at, rest := (message.Position{}), want; ; {
			if got, _, err := drain(t, r.mustOpen(at)); !errors.Is(err, connectors.ErrEndOfInput) || !slices.Equal(got, rest) {
				t.Fatalf("from %s: got %.20q, %v; want %.20q", at.Token, got, err, rest)
			}

			b, err := r.mustOpen(at).Read(t.Context())
			if err != nil {
				return
			}

			at, rest = b.End, rest[b.Len():]
			b.Release()
		}
	})
}
