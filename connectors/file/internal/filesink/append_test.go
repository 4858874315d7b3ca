package filesink

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// A failed write is undone, so that it can be retried.
func TestAFailedAppendIsTakenBack(t *testing.T) {
	t.Parallel()
	cfg := fileconfig.Config{Path: filepath.Join(t.TempDir(), "out"), Format: "csv", CSV: fileconfig.CSVConfig{Header: true}}
	output, err := New(&cfg, connectors.Site{Spec: &route.Spec{}})
	must(t, err)
	opened, err := output.(*sink).openWriter(t.Context(), connectors.Claim{Route: "orders", RouteUID: "uid-1", Epoch: 1, Gate: func() error { return nil }})
	must(t, err)
	defer opened.Close()

	w := opened.(*Appender)
	w.undoWrite(0, false, false, io.ErrShortWrite)
	put(t, w, `{"a":1}`)
	from := w.length
	put(t, w, `{"a":2}`)
	w.undoWrite(from, false, true, io.ErrShortWrite)
	put(t, w, `{"a":3}`)
	if got := contentOf(t, cfg.Path); got != "a\n1\n3\n" {
		t.Errorf("%q", got)
	}
}

func put(t testing.TB, w connectors.PlainWriter, payloads ...string) {
	t.Helper()
	must(t, w.Write(t.Context(), batchOf(payloads...), 0, len(payloads)))
}

func batchOf(payloads ...string) *message.Batch {
	b := message.NewBatch()
	for i, p := range payloads {
		b.Append([]byte(p), int64(i), 0)
	}

	return b
}

func contentOf(t testing.TB, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	must(t, err)
	return string(b)
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
