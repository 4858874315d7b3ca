package file

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file/internal/filesink"
	"github.com/mqbridge/mqb/route"
)

func openLetterWriter(t *testing.T, cfg Config) connectors.PlainWriter {
	t.Helper()
	s, err := filesink.New(&cfg, connectors.Site{Spec: &route.Spec{}})
	must(t, err)
	claim := ordersClaim(1)
	claim.Leg = connectors.LegDeadLetters
	p, err := s.Prepare(t.Context(), claim.Partition)
	must(t, err)
	w, err := p.Open(t.Context(), claim)
	must(t, err)
	t.Cleanup(func() { _ = w.Close() })
	return w.(connectors.PlainWriter)
}

func TestWritersOfDeadLettersShareTheHeaderOfACSVFile(t *testing.T) {
	t.Parallel()
	cfg := Config{Path: filepath.Join(t.TempDir(), "dead.csv"), Format: "csv", CSV: CSVConfig{Header: true}}
	first, second := openLetterWriter(t, cfg), openLetterWriter(t, cfg)
	write := func(w connectors.PlainWriter, payload string) error {
		return w.Write(t.Context(), batchOf(payload), 0, 1)
	}
	expect := func(want string) {
		t.Helper()
		if got, _ := os.ReadFile(cfg.Path); string(got) != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}

	must(t, write(first, `{"a":1,"b":"x\ny"}`))
	must(t, write(second, `{"b":2,"a":3}`))
	must(t, write(first, `{"b":4}`))
	expect("a,b\n1,\"x\ny\"\n3,2\n,4\n")

	// A letter must not lose a field. The route tries the whole batch again, so nothing of it is written.
	if err := first.Write(t.Context(), batchOf(`{"a":5}`, `{"a":6,"c":7}`), 0, 2); err == nil || !strings.Contains(err.Error(), "set csv.columns") {
		t.Errorf("got %v", err)
	}

	expect("a,b\n1,\"x\ny\"\n3,2\n,4\n")

	// Somebody empties the file, and it grows again. The end of the last write is now before a closing quote.
	const refilled = "a,b\n1,\"some more text,\"\n2,y\n"
	must(t, os.WriteFile(cfg.Path, []byte(refilled), 0o600))
	must(t, write(first, `{"a":8}`))
	expect(refilled + "8,\n")

	must(t, os.Rename(cfg.Path, cfg.Path+".1"))
	must(t, write(second, `{"c":5}`))
	expect("c\n5\n")

	// A crash cut a row after a line end in its quotes. The next letter would become part of that field.
	const torn = "c\n5\n\"x\n"
	must(t, os.WriteFile(cfg.Path, []byte(torn), 0o600))
	if err := write(first, `{"c":6}`); connectors.Classify(err) != connectors.ClassPermanent {
		t.Errorf("got %v", err)
	}

	expect(torn)
}

// The output holds the lock on the file while the route runs. Dead letters that wait for it would
// wait for their own run.
func TestDeadLettersIntoTheFileOfTheOutputAreAnErrorAndNoDeadlock(t *testing.T) {
	t.Parallel()
	cfg := Config{Path: filepath.Join(t.TempDir(), "out.jsonl")}
	out := openAppender(t, cfg, ordersClaim(1))
	put(t, out, "a")
	w := openLetterWriter(t, cfg)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := w.Write(ctx, batchOf("bad"), 0, 1); connectors.Classify(err) != connectors.ClassPermanent {
		t.Errorf("%v", err)
	}
}
