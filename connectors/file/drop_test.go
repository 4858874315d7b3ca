package file

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/message"
)

var deleting = Config{Delete: true}

func eachDropKind(t *testing.T, cfg Config, test func(d *dropFolder)) {
	t.Parallel()
	for _, kind := range dropKinds {
		t.Run(kind, func(t *testing.T) { test(newDropFolder(t, kind, cfg)) })
	}
}

func TestFileIsDeletedOnlyWhenAllOfItIsDurable(t *testing.T) {
	eachDropKind(t, deleting, func(d *dropFolder) {
		d.send("a", "b", "c")
		r := d.claim()
		for r.read(d.Context()) == nil {
		}

		for range 3 {
			must(d, r.settle())
			d.wantFiles(1) // invariant 2
			r.commit(1)
		}

		r.gate = func() error { return connectors.ErrGateClosed }
		if err := r.settle(); !errors.Is(err, connectors.ErrGateClosed) || r.stamp() == idle.Gone {
			d.Fatalf("deleted without a lease (%v)", err)
		}

		if state := d.claim().follow(); state != (idle.State{}) || d.stamp() != idle.Gone {
			d.Fatalf("the next run: %+v, stamp %s", state, d.stamp())
		}

		d.wantLoaded("a", "b", "c")
	})
}

// Two rows fill a batch, so its position has to say that the file ends there.
func TestEqualFileIsLoadedEachTime(t *testing.T) {
	eachDropKind(t, deleting, func(d *dropFolder) {
		r := d.claim()
		for range 2 {
			d.send("a", "b")
			r.follow()
		}

		for range 2 { // these runs never commit the deletion
			d.send("a", "b")
			d.drain()
			d.wantFiles(0)
		}

		d.wantLoaded(slices.Repeat([]string{"a", "b"}, 4)...)
		if first := d.loaded[0].ordinal; first != 0 {
			d.Errorf("the first record has number %d", first)
		}
	})
}

func TestBlankLinesAfterAFullBatchAreNoGap(t *testing.T) {
	t.Parallel()
	d := newDropFolder(t, "csv", deleting)
	for range 2 {
		d.send("a", "b", "\r")
		d.drain()
	}

	d.wantLoaded("a", "b", "a", "b")
}

func TestFileThatIsMovedBackIsLoadedOrAGap(t *testing.T) {
	t.Parallel()
	d := newDropFolder(t, "csv", Config{MoveTo: t.TempDir()})
	moveBack := func() {
		d.awaitTick()
		must(t, os.Rename(filepath.Join(d.cfg.MoveTo, "stock.csv"), d.name))
	}

	d.send("a")
	d.claim().follow()
	moveBack()
	d.drain()
	d.wantLoaded("a", "a")

	moveBack() // the last run hasn't committed the move
	wantFailure(t, d.claim().load(), connectors.ClassGap, "cannot tell whether")
	d.wantFiles(1)
}

func TestFileWithoutRecordsIsDeletedOnlyIfItIsKnownToBeComplete(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"txt", "csv", "csv.gz", "avro"} {
		for left, cfg := range []Config{{Delete: true, CompleteFiles: true}, deleting} {
			d := newDropFolder(t, kind, cfg)
			for _, value := range []string{"a", "b"} {
				d.send()
				r := d.claim()
				r.follow()
				if d.now = d.now.Add(time.Minute); r.follow().IsBusy {
					t.Errorf("%s: the partition can't sleep", kind)
				}

				d.wantFiles(left)
				d.send(value)
				d.claim().follow()
			}

			d.wantLoaded("a", "b")
		}
	}
}

// A preview and a seek read, but never settle.
func TestNothingIsDeletedWithoutASettlement(t *testing.T) {
	t.Parallel()
	d := newDropFolder(t, "csv", Config{Delete: true, CompleteFiles: true})
	d.spec.ExitOnEmpty = true
	d.send()

	must(t, d.claim().load())
	d.wantFiles(1)
}

func TestTornFileIsNotDeleted(t *testing.T) {
	t.Parallel()
	for _, c := range codecs {
		d := newDropFolder(t, "txt", Config{Delete: true, CompleteFiles: true, Compression: string(c)})
		packed := pack(t, c, "a\nb\n", "a\nb\n")
		write(t, d.name, string(packed[:len(packed)*3/4-1]))

		if state := d.claim().follow(); state.IsBusy || !strings.Contains(state.Waits, "not complete") {
			t.Errorf("%s: %+v", c, state)
		}

		d.wantLoaded("a", "b")
		d.wantFiles(1)
	}
}

func TestFrozenOwnerLeavesTheNextFileAside(t *testing.T) {
	eachDropKind(t, deleting, func(d *dropFolder) {
		d.send("a")
		frozen := d.claim()
		must(d, frozen.load())
		frozen.gate = func() error {
			frozen.gate = func() error { return nil }
			d.claim().follow()
			d.send("a")
			return nil
		}

		must(d, frozen.settle())
		d.wantFiles(1)
		for _, d.cfg.Path = range []string{d.name, d.cfg.Path, filepath.Join(d.dir, "**")} {
			if !d.isListed() || d.stamp() == idle.Gone {
				d.Fatalf("%s forgets the file", d.cfg.Path)
			}
		}

		d.claim().follow()
		d.wantLoaded("a", "a")
		if entries, err := os.ReadDir(d.dir); len(entries) > 0 || err != nil {
			d.Errorf("left behind: %v, %v", entries, err)
		}
	})
}

func TestUnfinishedFileThatIsReplacedIsAGap(t *testing.T) {
	eachDropKind(t, deleting, func(d *dropFolder) {
		long := strings.Repeat("a", 2*records.HeadBytes)
		d.send(long, "b", "c")
		r := d.claim()
		must(d, r.read(d.Context()))
		r.commit(1)

		d.send(long, "x", "y")
		wantFailure(d.T, d.claim().load(), connectors.ClassGap, "deleted or replaced")
		d.wantFiles(1)
	})
}

func TestBadRecordOfALaterFileHasTheNumberOfThePartition(t *testing.T) {
	t.Parallel()
	d := newDropFolder(t, "txt", deleting)
	d.send("1")
	d.claim().follow()

	d.cfg.Format = "strict_json"
	d.send("{", "2")
	r := d.claim()
	must(t, errors.Join(r.settle(), r.load()))

	var bad []connectors.BadRecord
	reject := func(_ context.Context, record connectors.BadRecord) error { bad = append(bad, record); return nil }
	reader, err := d.source().Open(t.Context(), connectors.Claim{Partition: d.partition(), Record: d.record, Reject: reject})
	must(t, err)
	defer reader.Close()

	batch, err := reader.Read(t.Context())
	if must(t, err); len(bad) != 1 || bad[0].Ordinal+1 != batch.Msg(0).Ordinal || !strings.Contains(bad[0].Place, "stock.txt:1") {
		t.Errorf("%+v before record %d", bad, batch.Msg(0).Ordinal)
	}
}

func TestPositionOfAnEarlierReleaseContinues(t *testing.T) {
	eachDropKind(t, Config{}, func(d *dropFolder) {
		d.send("a", "b", "c")
		r := d.claim()
		must(d, r.read(d.Context()))
		r.commit(1)

		d.cfg.Delete = true
		d.claim().follow()
		d.wantLoaded("a", "b", "c")
		if d.wantFiles(0); d.loaded[2].ordinal != 2 {
			d.Errorf("%v", d.loaded)
		}
	})
}

func TestFileThatWasLoadedInPlaceContinuesInADropFolder(t *testing.T) {
	t.Parallel()
	d := newDropFolder(t, "csv", Config{})
	d.send("a", "b")
	must(t, d.claim().load())
	write(t, d.name, "c\n")

	d.cfg.Delete, d.cfg.CompleteFiles = true, true
	if strings.Contains(string(d.record.Position.Token), `"born"`) {
		d.claim().follow()
		d.wantLoaded("a", "b", "c")
	} else if err := d.claim().load(); !errors.Is(err, connectors.ErrGap) {
		t.Errorf("without a creation time: %v", err)
	}
}

func TestAbsenceOfASingleFile(t *testing.T) {
	t.Parallel()
	d := newDropFolder(t, "csv", deleting)
	d.cfg.Path = d.name
	if must(t, d.source().Check(t.Context())); d.isListed() {
		t.Error("a file that hasn't come is listed")
	}

	for name, change := range map[string]func(){
		"exit_on_empty": func() { d.spec.ExitOnEmpty, d.cfg.Path = true, d.name },
		"no directory":  func() { d.spec.ExitOnEmpty, d.cfg.Path = false, filepath.Join(d.dir, "typo", "a.csv") },
	} {
		change()
		if _, err := d.source().Partitions(t.Context()); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestLastRowWithoutALineEnd(t *testing.T) {
	t.Parallel()
	open := func(cfg Config) (*dropFolder, *dropRun) {
		d := newDropFolder(t, "csv", cfg)
		write(t, d.name, "v\na\nb")
		return d, d.claim()
	}

	d, r := open(Config{})
	if state := r.follow(); state.IsBusy || !strings.Contains(state.Waits, "complete_files: true") {
		t.Errorf("without a key: %+v", state)
	}

	d.wantLoaded("a")

	d, r = open(Config{CompleteFiles: true})
	if state := r.follow(); state != (idle.State{}) {
		t.Errorf("with complete_files: %+v", state)
	}

	d.wantLoaded("a", "b")

	d, r = open(deleting)
	for range 3 { // a writer that pauses inside a row
		r.follow()
		d.now = d.now.Add(9 * time.Second)
		if !r.follow().IsBusy {
			t.Error("with delete, the partition may sleep")
		}

		write(t, d.name, "b")
	}

	r.follow()
	d.now = d.now.Add(10 * time.Second)
	r.follow()
	d.wantLoaded("a", "bbbb")
	d.wantFiles(0)
}

func TestRestOfALoadedRowIsAGap(t *testing.T) {
	t.Parallel()
	d := newDropFolder(t, "csv", Config{Delete: true, CompleteFiles: true})
	write(t, d.name, "v\na")
	r := d.claim()
	must(t, r.load())

	write(t, d.name, "b\n")
	must(t, r.settle())
	wantFailure(t, r.load(), connectors.ClassGap, "has grown since")
	d.wantFiles(1)
}

func TestMoveNeverOverwrites(t *testing.T) {
	t.Parallel()
	testMoves(t, filepath.Join(t.TempDir(), "done"))
}

func testMoves(t *testing.T, target string) {
	d := newDropFolder(t, "csv.gz", Config{MoveTo: target})
	sentAt := time.Date(2026, 12, 25, 6, 0, 0, 0, time.UTC)
	for _, value := range []string{"a", "b", "c"} {
		d.send(value)
		must(t, os.Chtimes(d.name, sentAt, sentAt))
		d.claim().follow()
	}

	want := map[string]string{"stock.csv.gz": d.content("a"), "stock.20261225T060000Z.csv.gz": d.content("b"), "stock.20261225T060000Z-2.csv.gz": d.content("c")}
	if got := filesBelow(t, target); !maps.Equal(got, want) {
		t.Errorf("moved: %q", got)
	}

	d.wantLoaded("a", "b", "c")
	d.wantFiles(0)
}

func TestFileStaysIfItCannotBeMoved(t *testing.T) {
	t.Parallel()
	d := newDropFolder(t, "csv", Config{MoveTo: filepath.Join(t.TempDir(), "link")})
	must(t, os.Symlink(d.dir, d.cfg.MoveTo))
	d.send("a")

	r := d.claim()
	must(t, r.load())
	wantFailure(t, r.settle(), connectors.ClassPermanent, "leads to the folder of the input")

	must(t, r.load())
	if state := r.reader.(idle.Reader).IdleState(); !state.IsBusy || state.Waits == "" || fileSize(t, d.name) == 0 {
		t.Errorf("%+v", state)
	}
}

func TestUploadIsReadWhenItHasStoppedChanging(t *testing.T) {
	t.Parallel()
	for _, cfg := range []Config{{UnchangedFor: time.Minute}, {UnchangedFor: time.Minute, Delete: true}} {
		for _, kind := range dropKinds {
			d := newDropFolder(t, kind, cfg)
			d.send("given up")
			r := d.claim()
			for _, value := range []string{"again", "a"} {
				r.follow()
				d.now = d.now.Add(59 * time.Second)
				if state := r.follow(); !state.IsBusy || !strings.Contains(state.Waits, "unchanged_for") {
					t.Fatalf("%s: %+v", kind, state)
				}

				d.send(value)
			}

			r.follow()
			d.now = d.now.Add(time.Minute)
			if state := r.follow(); state != (idle.State{}) || (d.stamp() == idle.Gone) != cfg.Delete {
				t.Errorf("%s: %+v, stamp %s", kind, state, d.stamp())
			}

			d.wantLoaded("a")
		}
	}
}

func TestExitOnEmptyWaitsForAnUpload(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ isDeleted, isJoined bool }{{}, {isDeleted: true}, {isJoined: true}} {
		d := newDropFolder(t, "txt", Config{UnchangedFor: time.Millisecond, Delete: c.isDeleted})
		d.spec.ExitOnEmpty = true
		d.send("a")
		if c.isJoined {
			d.spec.Output.Config = &Config{Path: "out"}
			write(t, filepath.Join(d.dir, "zero.txt"), "")
		}

		// The upload continues during the first looks at the clock.
		source, looks := d.source(), 0
		source.Now = func() time.Time {
			if looks++; looks <= 3 {
				write(t, d.name, "b")
			}

			return d.now.Add(time.Duration(looks) * time.Millisecond / 4)
		}

		partitions, err := source.Partitions(t.Context())
		must(t, err)
		reader, err := source.Open(t.Context(), connectors.Claim{Partition: partitions[0]})
		must(t, err)

		var batch *message.Batch
		if batch, err = reader.Read(t.Context()); err != nil || looks < 6 {
			t.Fatalf("%+v: read after %d looks (%v)", c, looks, err)
		}

		batch.Release()
		if got, _, err := readRest(t, reader); !slices.Equal(got, []string{"bbb"}) {
			t.Errorf("%+v: the rest is %q (%v)", c, got, err)
		}

		must(t, reader.Close())
	}
}
