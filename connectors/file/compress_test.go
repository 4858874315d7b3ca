package file

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/records/content"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/message"
)

var codecs = []compress.Codec{compress.Gzip, compress.Zstd, compress.LZ4}

// pack compresses each text as a member of its own.
func pack(t testing.TB, c compress.Codec, members ...string) []byte {
	t.Helper()
	p, err := compress.NewPacker(c)
	must(t, err)
	defer p.Close()

	var out bytes.Buffer
	for _, member := range members {
		must(t, errors.Join(p.Add(&out, []byte(member)), p.EndMember(&out)))
	}

	return out.Bytes()
}

// A frame says how large a window its reader needs. A few small files could ask for all of the
// memory.
func TestAFrameThatAsksForTooMuchMemoryIsRefused(t *testing.T) {
	t.Parallel()
	// Magic number, no content size, a window of 2^(10+19) bytes; then a raw block.
	frame := "\x28\xb5\x2f\xfd\x00\x98" + "\x11\x00\x00" + "a\n"
	r := newRig(t, Config{Format: "raw", Compression: "zstd"}, frame)
	r.spec.ExitOnEmpty = true
	_, _, err := drain(t, r.mustOpen(message.Position{}))
	if connectors.Classify(err) != connectors.ClassData || !strings.Contains(err.Error(), "window size exceeded: reading it needs more than 8 MiB") {
		t.Fatal(err)
	}

	frame = "\x28\xb5\x2f\xfd\x00\x68" + "\x11\x00\x00" + "a\n" // 8 MiB
	newRig(t, Config{Format: "raw", Compression: "zstd"}, frame).expect("a")
}

// Hazard: small files whose frames ask for large windows take much more than --memory.
func TestWindowsOfOpenFilesStayWithinTheMemory(t *testing.T) {
	t.Parallel()
	for memory, want := range map[int64]uint64{1 << 20: 8 << 20, 128 << 20: 8 << 20, 1 << 30: 64 << 20, 1 << 40: compress.MaxWindow} {
		if got := content.WindowLimit(message.NewBudget(memory)); got != want {
			t.Errorf("--memory %d MiB: a window of %d MiB, want %d", memory>>20, got>>20, want>>20)
		}
	}
}
