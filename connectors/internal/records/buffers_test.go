package records

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/connectors/internal/records/content"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/message"
)

func TestAnIdleFileHoldsNoBuffers(t *testing.T) {
	t.Parallel()
	rig := newRig(t, fileconfig.Config{Format: "csv", CSV: fileconfig.CSVConfig{Header: true}}, "id\n1\n")
	reader := rig.mustOpen(message.Position{})
	reader.exitOnEmpty = false
	records := reader.records.(*csvRecords)
	expect := func(want ...string) {
		t.Helper()
		if got, _, err := drain(t, reader); err != nil && !errors.Is(err, connectors.ErrEndOfInput) || !slices.Equal(got, want) {
			t.Fatalf("read %q, %v, want %q", got, err, want)
		}
	}

	expect(`{"id":"1"}`)
	if len(records.buffer) != minBuffer || reader.arenaSize() != minBuffer {
		t.Errorf("a file of 5 bytes has a buffer of %d, or a large batch", len(records.buffer))
	}

	expect()
	if records.buffer != nil {
		t.Error("the idle reader keeps its memory")
	}

	must(t, os.WriteFile(reader.path, []byte("id\n1\n2\n"), 0o600))
	expect(`{"id":"2"}`)
}

// Regression: the buffer stayed until the next Read, which a node leaves out while the file doesn't change.
func TestTheReadThatFindsTheEndFreesALargeBuffer(t *testing.T) {
	t.Parallel()
	text := strings.Repeat(strings.Repeat("1", 99)+"\n", 4000)
	for name, cfg := range map[string]fileconfig.Config{
		"csv":       {Format: "csv", CSV: fileconfig.CSVConfig{Columns: []string{"a"}}},
		"envelopes": {Format: "normal"},
		"multiline": {Format: "raw", Multiline: &fileconfig.MultilineConfig{FirstLine: "^1", MaxLines: 2}},
	} {
		reader := newRig(t, cfg, text).mustOpen(message.Position{})
		reader.exitOnEmpty = false

		for _, content := range []string{text, text + text} {
			write(t, reader.path, content)
			got, _, err := drain(t, reader)
			if held := reader.records.bufferBytes(); !errors.Is(err, connectors.ErrEndOfInput) || len(got) != 4000 || held > minBuffer {
				t.Errorf("%s: %d records, then %v, and a buffer of %d bytes", name, len(got), err, held)
			}
		}
	}
}

// Each open reader has its own buffers. One large record in each of many files must not leave all
// buffers large (invariant 8).
func TestALargeRecordDoesNotLeaveItsBufferToTheReader(t *testing.T) {
	t.Parallel()
	text := "a\n" + strings.Repeat("x", 6<<20) + "\n" + strings.Repeat("small\n", 200_000)
	for _, format := range []string{"raw", "normal", "csv"} {
		for _, c := range []compress.Codec{compress.None, compress.Zstd} {
			stored := text
			if c != compress.None {
				stored = string(pack(t, c, text))
			}

			r := newRig(t, fileconfig.Config{Format: format, Compression: string(c), CSV: fileconfig.CSVConfig{Header: true}}, stored)
			rd := r.mustOpen(message.Position{})
			if _, _, err := drain(t, rd); !errors.Is(err, connectors.ErrEndOfInput) {
				t.Fatal(err)
			}

			held := 0
			switch f := rd.records.(type) {
			case *csvRecords:
				held = cap(f.buffer)
			case *lineRecords:
				held = cap(f.envelopeBuffer)
			}

			if s, ok := rd.content.(*content.Stream); ok {
				held += s.BufferBytes()
			}

			if held > 2<<20 {
				t.Errorf("%s, %s: %d bytes are held after the large record", format, c, held)
			}
		}
	}
}
