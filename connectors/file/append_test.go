package file

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file/internal/filesink"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/route"
)

func TestAppendConformance(t *testing.T) {
	checkAppendConformance(t, []fileForm{{"json", ""}, {"raw", ""}, {"normal", ""}, {"envelope_json", ""}, {"csv", ""}, {"raw", "gzip"}, {"csv", "gzip"}})
}

type fileForm struct{ format, compression string }

func checkAppendConformance(t *testing.T, forms []fileForm) {
	for _, x := range forms {
		t.Run(x.format+x.compression, func(t *testing.T) {
			sinktest.Run(t, sinktest.Harness{New: func(t *testing.T) *sinktest.Subject {
				cfg := Config{
					Path: filepath.Join(t.TempDir(), "not", "there", "out"), Format: x.format, Compression: x.compression, CSV: CSVConfig{Header: true},
				}
				if c := compress.Codec(x.compression); c != "" {
					cfg.Path += c.Extension()
				}

				s := &sinktest.Subject{
					Open: func(t *testing.T) connectors.Sink {
						sinktest.Declare(t, Type().DeclaredOutput(&cfg, connectors.LegOut))
						s, err := filesink.New(&cfg, connectors.Site{Spec: &route.Spec{}})
						must(t, err)
						return s
					},
					Rows: func(t *testing.T) [][]byte {
						if st, err := os.Stat(cfg.Path); errors.Is(err, os.ErrNotExist) || err == nil && st.Size() == 0 {
							return nil // nothing written: not even a member
						}

						return splitRecords(t, cfg.Path, foreign(t, cfg.Path), x.format)
					},
				}
				switch x.format {
				case "csv":
					s.Want = csvRow
					s.Refused = func(int) []byte { return []byte("no object") }
				}

				return s
			}})
		})
	}
}

// appendTo opens the sink for one run.
func appendTo(t testing.TB, cfg Config, claim connectors.Claim) (*filesink.Appender, error) {
	t.Helper()
	s, err := filesink.New(&cfg, connectors.Site{Spec: claim.Spec})
	must(t, err)
	p, err := s.Prepare(t.Context(), claim.Partition)
	must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	w, err := p.Open(ctx, claim)
	if err != nil {
		return nil, err
	}

	t.Cleanup(func() { w.Close() })
	return w.(*filesink.Appender), nil
}

func openAppender(t testing.TB, cfg Config, claim connectors.Claim) *filesink.Appender {
	t.Helper()
	w, err := appendTo(t, cfg, claim)
	must(t, err)
	return w
}

func put(t testing.TB, w connectors.PlainWriter, payloads ...string) {
	t.Helper()
	must(t, w.Write(t.Context(), batchOf(payloads...), 0, len(payloads)))
}

func state(t testing.TB, w *filesink.Appender) []byte {
	t.Helper()
	s, err := w.State(t.Context())
	must(t, err)
	return s
}

func contentOf(t testing.TB, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	must(t, err)
	return string(b)
}

func withState(claim connectors.Claim, s []byte) connectors.Claim {
	claim.Epoch++
	claim.Record.SinkState = s
	return claim
}

// A run that dies inside a record leaves half of it. The next run cuts that off, and changes
// nothing that was committed.
func TestATornTailIsCutOffAtRestart(t *testing.T) {
	t.Parallel()
	cfg := Config{Path: filepath.Join(t.TempDir(), "out.jsonl"), Format: "raw"}
	w := openAppender(t, cfg, ordersClaim(1))
	first := state(t, w)
	put(t, w, "1", "2")
	second := state(t, w)
	put(t, w, "3")
	must(t, w.Close())
	write(t, cfg.Path, `{"half":`)
	w = openAppender(t, cfg, withState(ordersClaim(1), second))
	if got := contentOf(t, cfg.Path); got != "1\n2\n" {
		t.Fatalf("%q", got)
	}

	put(t, w, "3", "4")
	must(t, w.Close())
	if got := contentOf(t, cfg.Path); got != "1\n2\n3\n4\n" {
		t.Fatalf("%q", got)
	}

	// The state from before the first record removes everything.
	openAppender(t, cfg, withState(ordersClaim(2), first))
	if got := contentOf(t, cfg.Path); got != "" {
		t.Fatalf("%q", got)
	}
}

// A file that lost bytes is never extended, because that would fill it with NULs.
func TestATruncatedFileIsRefusedAndNeverFilledWithNULs(t *testing.T) {
	t.Parallel()
	for _, c := range []string{"none", "zstd"} {
		cfg := Config{Path: filepath.Join(t.TempDir(), "out"), Format: "raw", Compression: c}
		w := openAppender(t, cfg, ordersClaim(1))
		put(t, w, "1", "2", "3")
		s := state(t, w)
		must(t, w.Close())
		must(t, os.Truncate(cfg.Path, 4))
		before := contentOf(t, cfg.Path)
		_, err := appendTo(t, cfg, withState(ordersClaim(1), s))
		if connectors.Classify(err) != connectors.ClassRegressed || !errors.Is(err, checkpoint.ErrRegressed) || !strings.Contains(err.Error(), "4 bytes") {
			t.Errorf("%s: %v", c, err)
		}

		if got := contentOf(t, cfg.Path); got != before {
			t.Errorf("%s: %q", c, got)
		}
	}

	// The same happens while the file is open.
	cfg := Config{Path: filepath.Join(t.TempDir(), "out"), Format: "raw"}
	w := openAppender(t, cfg, ordersClaim(1))
	put(t, w, "1", "2", "3")
	must(t, os.Truncate(cfg.Path, 0))
	if err := w.Write(t.Context(), batchOf("4"), 0, 1); connectors.Classify(err) != connectors.ClassPermanent {
		t.Errorf("written: %v", err)
	}

	if _, err := w.State(t.Context()); err == nil {
		t.Error("a state of a file that lost bytes")
	}

	if got := contentOf(t, cfg.Path); got != "" {
		t.Errorf("%q", got)
	}
}

func TestAnotherFileUnderTheSameNameIsRefused(t *testing.T) {
	t.Parallel()
	cfg := Config{Path: filepath.Join(t.TempDir(), "out"), Format: "raw"}
	w := openAppender(t, cfg, ordersClaim(1))
	put(t, w, "1")
	s := state(t, w)
	must(t, os.Rename(cfg.Path, cfg.Path+".1"))
	write(t, cfg.Path, "somebody else's\n")
	if _, err := w.State(t.Context()); connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), "moved or deleted") {
		t.Errorf("while open: %v", err)
	}

	must(t, w.Close())
	if _, err := appendTo(t, cfg, withState(ordersClaim(1), s)); connectors.Classify(err) != connectors.ClassRegressed || !strings.Contains(err.Error(), "is not the file that was written") {
		t.Errorf("%v", err)
	}

	if got := contentOf(t, cfg.Path); got != "somebody else's\n" {
		t.Errorf("%q", got)
	}

	must(t, os.Remove(cfg.Path))
	if _, err := appendTo(t, cfg, withState(ordersClaim(1), s)); connectors.Classify(err) != connectors.ClassRegressed || !strings.Contains(err.Error(), "was deleted") {
		t.Errorf("%v", err)
	}

	if _, err := os.Stat(cfg.Path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("it was made anew: %v", err)
	}

	must(t, os.Rename(cfg.Path+".1", cfg.Path))
	put(t, openAppender(t, cfg, withState(ordersClaim(1), s)), "2")
	if got := contentOf(t, cfg.Path); got != "1\n2\n" {
		t.Errorf("%q", got)
	}
}

func TestASecondPartitionOfOneFileIsRefused(t *testing.T) {
	t.Parallel()
	cfg := Config{Path: filepath.Join(t.TempDir(), "out"), Format: "raw"}
	w := openAppender(t, cfg, ordersClaim(1))
	other := ordersClaim(1)
	other.Partition.ID = "n1/b.csv"
	for _, why := range []string{"while the first one has it", "afterwards"} {
		_, err := appendTo(t, cfg, other)
		if connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), "n1/a.csv") || !strings.Contains(err.Error(), "${partition}") {
			t.Errorf("%s: %v", why, err)
		}

		must(t, w.Close())
	}

	// The hint recommends one path per partition.
	cfg.Path += "/${partition}.jsonl"
	must(t, os.Remove(filepath.Dir(cfg.Path)))
	put(t, openAppender(t, cfg, ordersClaim(1)), "a")
	put(t, openAppender(t, cfg, other), "b")
	if a, b := contentOf(t, filepath.Dir(cfg.Path)+"/n1%2Fa.csv.jsonl"), contentOf(t, filepath.Dir(cfg.Path)+"/n1%2Fb.csv.jsonl"); a != "a\n" || b != "b\n" {
		t.Errorf("%q %q", a, b)
	}
}

func TestAFileOfAnotherRouteIsRefused(t *testing.T) {
	t.Parallel()
	cfg := Config{Path: filepath.Join(t.TempDir(), "out"), Format: "raw"}
	w := openAppender(t, cfg, ordersClaim(1))
	put(t, w, "1")
	s := state(t, w)
	must(t, w.Close())
	for want, change := range map[string]func(*connectors.Claim){
		"belongs to route orders": func(c *connectors.Claim) { c.Route, c.RouteUID = "invoices", "uid-2" },
		"another route":           func(c *connectors.Claim) { c.RouteUID = "uid-3" },
		"before its position":     func(c *connectors.Claim) { c.Series = "s2" },
	} {
		claim := ordersClaim(1)
		change(&claim)
		if _, err := appendTo(t, cfg, claim); connectors.Classify(err) != connectors.ClassForeign || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "existing_parts: skip") {
			t.Errorf("%s: %v", want, err)
		}
	}

	next := ordersClaim(1)
	next.Series, next.Spec = "s2", &route.Spec{ExistingParts: "skip"}
	w = openAppender(t, cfg, next)
	put(t, w, "2")
	must(t, w.Close())
	if got := contentOf(t, cfg.Path); got != "1\n2\n" {
		t.Errorf("%q", got)
	}

	// The earlier lineage would cut off records of the new one.
	if _, err := appendTo(t, cfg, withState(ordersClaim(1), s)); connectors.Classify(err) != connectors.ClassForeign {
		t.Errorf("%v", err)
	}

	skip := withState(ordersClaim(1), s)
	skip.Spec = &route.Spec{ExistingParts: "skip"}
	if _, err := appendTo(t, cfg, skip); connectors.Classify(err) != connectors.ClassForeign {
		t.Errorf("%v", err)
	}

	if got := contentOf(t, cfg.Path); got != "1\n2\n" {
		t.Errorf("%q", got)
	}
}

// A successor waits until the previous owner has closed the file. Only then does it cut.
func TestATakeoverWaitsForTheLock(t *testing.T) {
	t.Parallel()
	cfg := Config{Path: filepath.Join(t.TempDir(), "out"), Format: "raw"}
	old := openAppender(t, cfg, ordersClaim(1))
	put(t, old, "1")
	s := state(t, old)
	s2, err := filesink.New(&cfg, connectors.Site{Spec: ordersClaim(2).Spec})
	must(t, err)
	p, err := s2.Prepare(t.Context(), ordersClaim(2).Partition)
	must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := p.Open(ctx, withState(ordersClaim(1), s)); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "lock") {
		t.Fatalf("%v", err)
	}

	opened := make(chan connectors.Writer, 1)
	go func() {
		w, err := p.Open(t.Context(), withState(ordersClaim(1), s))
		if err != nil {
			t.Error(err)
		}

		opened <- w
	}()
	for i := range 200 {
		put(t, old, fmt.Sprint("late ", i))
		select {
		case <-opened:
			t.Fatal("it did not wait")
		default:
		}
	}

	must(t, old.Close())
	w := <-opened
	defer w.Close()
	put(t, w.(*filesink.Appender), "2")
	if got := contentOf(t, cfg.Path); got != "1\n2\n" {
		t.Fatalf("%q", got)
	}
}

// An owner that froze before it opened the file gets the lock once its successor has closed the file.
func TestAStaleOwnerThatGetsTheLockCutsNothing(t *testing.T) {
	t.Parallel()
	cfg := Config{Path: filepath.Join(t.TempDir(), "out"), Format: "raw"}
	commit := func(claim connectors.Claim, line string) []byte {
		w := openAppender(t, cfg, claim)
		put(t, w, line)
		committed := state(t, w)
		w.Committed(t.Context())
		must(t, w.Close())

		return committed
	}

	first := commit(ordersClaim(1), "1")
	stale := withState(ordersClaim(1), first)
	stale.Gate = func() error { return connectors.ErrGateClosed }
	second := commit(withState(ordersClaim(2), first), "2")

	if _, err := appendTo(t, cfg, stale); !errors.Is(err, connectors.ErrGateClosed) {
		t.Errorf("the stale owner gets %v", err)
	}

	commit(withState(ordersClaim(3), second), "3")
	if got := contentOf(t, cfg.Path); got != "1\n2\n3\n" {
		t.Errorf("the file has %q", got)
	}
}

// An existing file is continued unchanged. If another program left its last record without a
// delimiter, our first record doesn't join it. The delimiter is written only after the length of
// the file is known.
func TestAnExistingFileIsContinued(t *testing.T) {
	t.Parallel()
	checkExistingFileIsContinued(t, "none", "gzip")
}

func checkExistingFileIsContinued(t *testing.T, compressions ...string) {
	for _, compression := range compressions {
		for before, want := range map[string]string{"": "a\nb\n", "x\n": "x\na\nb\n", "x\ny": "x\ny\na\nb\n"} {
			cfg := Config{Path: filepath.Join(t.TempDir(), "out"+compress.Codec(compression).Extension()), Format: "raw"}
			if compression == "none" {
				write(t, cfg.Path, before)
			} else {
				write(t, cfg.Path, string(pack(t, compress.Codec(compression), before)))
			}

			untouched := contentOf(t, cfg.Path)
			w := openAppender(t, cfg, ordersClaim(1))
			first := state(t, w)
			put(t, w, "lost")
			state(t, w)
			must(t, w.Close())
			w = openAppender(t, cfg, withState(ordersClaim(1), first))
			if contentOf(t, cfg.Path) != untouched {
				t.Errorf("%s %q: it is not as it was found", compression, before)
			}

			put(t, w, "a")
			second := state(t, w)
			must(t, w.Close())
			w = openAppender(t, cfg, withState(ordersClaim(2), second))
			put(t, w, "b")
			state(t, w)
			if got := foreign(t, cfg.Path); got != want {
				t.Errorf("%s %q: %q, want %q", compression, before, got, want)
			}
		}
	}
}

func TestACompressedFileThatWasCutIsNotGoneOnWith(t *testing.T) {
	t.Parallel()
	for _, c := range codecs {
		cfg := Config{Path: filepath.Join(t.TempDir(), "out"+c.Extension()), Format: "raw"}
		whole := pack(t, c, "one\n", "two\n")
		write(t, cfg.Path, string(whole[:len(whole)-3]))
		if _, err := appendTo(t, cfg, ordersClaim(1)); connectors.Classify(err) != connectors.ClassPermanent {
			t.Errorf("%s: %v", c, err)
		}

		if got := contentOf(t, cfg.Path); got != string(whole[:len(whole)-3]) {
			t.Errorf("%s was changed", c)
		}
	}
}

func TestSharedStorageAndDirectoriesAreNotAppendedTo(t *testing.T) {
	t.Parallel()
	cfg := Config{Path: filepath.Join(t.TempDir(), "out"), Format: "raw"}
	claim := ordersClaim(1)
	claim.Spec = &route.Spec{SharedStorage: true}
	if _, err := appendTo(t, cfg, claim); connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), "shared_storage") {
		t.Errorf("%v", err)
	}

	dir := Config{Path: t.TempDir(), Format: "raw"}
	if _, err := appendTo(t, dir, ordersClaim(1)); connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), "source_position") {
		t.Errorf("%v", err)
	}

	s, err := filesink.New(&dir, connectors.Site{Spec: &route.Spec{}})
	must(t, err)
	if err := s.Check(t.Context()); err == nil {
		t.Error("checked")
	}
}

// A route can get another output and keep its position (apply --position keep). Then the record has
// the state of the previous file.
func TestTheStateOfAnotherOutputIsNotThatOfThisOne(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cfg := Config{Path: filepath.Join(dir, "first"), Format: "raw"}
	w := openAppender(t, cfg, ordersClaim(1))
	put(t, w, "1")
	s := state(t, w)
	put(t, w, "lost")
	must(t, w.Close())
	second := Config{Path: filepath.Join(dir, "second.gz"), Format: "raw"}
	w = openAppender(t, second, withState(ordersClaim(1), s))
	now := state(t, w)
	if bytes.Equal(now, s) {
		t.Error("nobody would commit where the second file begins")
	}

	put(t, w, "2")
	must(t, w.Close())
	w = openAppender(t, second, withState(ordersClaim(2), now))
	put(t, w, "2")
	again := state(t, w)
	must(t, w.Close())
	if got := foreign(t, second.Path); got != "2\n" {
		t.Errorf("%q", got)
	}

	// The same file by another path is the same file.
	link := Config{Path: filepath.Join(dir, "link"), Format: "raw"}
	must(t, os.Symlink(cfg.Path, link.Path))
	must(t, os.WriteFile(filesink.ManifestPath(link.Path), []byte(contentOf(t, filesink.ManifestPath(cfg.Path))), 0o644))
	openAppender(t, link, withState(ordersClaim(3), s))
	if got := contentOf(t, cfg.Path); got != "1\n" {
		t.Errorf("%q", got)
	}

	// With another compression it is not the same file.
	second.Compression = "zstd"
	if _, err := appendTo(t, second, withState(ordersClaim(3), again)); connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), "gzip") {
		t.Errorf("%v", err)
	}
}

func TestARefusedAppendLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cfg := Config{Path: filepath.Join(dir, "new", "out"), Format: "raw"}
	shared := ordersClaim(1)
	shared.Spec = &route.Spec{SharedStorage: true}
	closed := ordersClaim(1)
	closed.Record.SinkState = []byte("no state")
	gone := ordersClaim(1)
	gone.Record.SinkState = fmt.Appendf(nil, `{"v":1,"path":%q,"device":1,"inode":2,"length":3}`, disk.HashOf(cfg.Path))
	for name, claim := range map[string]connectors.Claim{"shared storage": shared, "a foreign state": closed, "a file that is gone": gone} {
		if _, err := appendTo(t, cfg, claim); err == nil {
			t.Errorf("%s: opened", name)
		}

		if left, _ := filepath.Glob(filepath.Join(dir, "*")); len(left) > 0 {
			t.Errorf("%s: left %q", name, left)
		}
	}
}
