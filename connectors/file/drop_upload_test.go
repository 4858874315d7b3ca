package file

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/internal/resume"
	"github.com/mqbridge/mqb/message"
)

// beginUpload returns the next part of an upload in place, whose writer the kernel doesn't show.
func (d *dropFolder) beginUpload(values ...string) (continueWith func(text string)) {
	d.hidesWriters = true
	d.send(values...)
	writer, err := os.OpenFile(d.name, os.O_WRONLY|os.O_APPEND, 0)
	must(d, err)
	d.Cleanup(func() { must(d, writer.Close()) })

	// Otherwise a slow machine would make the file look old.
	must(d, os.Chtimes(d.name, time.Time{}, time.Now().Add(time.Hour)))

	return func(text string) {
		_, err := writer.WriteString(text)
		must(d, err)
	}
}

func (d *dropFolder) pass(duration time.Duration) { d.now = d.now.Add(duration) }

func (d *dropFolder) hasCommittedTaking() bool {
	return strings.Contains(string(d.record.Position.Token), ":none:")
}

func TestUploadThatContinuesInATakenFileIsLoaded(t *testing.T) {
	t.Parallel()
	for _, cfg := range []Config{deleting, {MoveTo: t.TempDir()}} {
		d := newDropFolder(t, "csv", cfg)
		continueWith, r := d.beginUpload("a"), d.claim()
		for _, text := range []string{"b\nc", "c\n", "d"} {
			r.follow()
			d.wantFiles(0)
			if d.pass(9 * time.Second); !r.follow().IsBusy || d.hasCommittedTaking() {
				t.Fatalf("before %q, the file is given up at %s", text, d.record.Position.Token)
			}

			continueWith(text)
		}

		r.follow()
		d.pass(10 * time.Second)
		if state := r.follow(); state != (idle.State{}) || !d.hasCommittedTaking() || d.warned("not all of that") > 0 {
			t.Errorf("%+v at %s, with %q", state, d.record.Position.Token, d.warnings)
		}

		d.wantLoaded("a", "b", "cc", "d")
	}
}

func TestNextFileDoesNotWaitForATakenOne(t *testing.T) {
	t.Parallel()
	d := newDropFolder(t, "csv", deleting)
	first, r := d.beginUpload("a"), d.claim()
	r.follow()

	second := d.beginUpload("b")
	r.follow()
	d.wantFiles(0)

	d.send() // a file without records stays
	r.follow()
	first("a2\n")
	second("b2\n")
	r.follow()
	d.wantLoaded("a", "b", "a2", "b2")
}

func TestCrashWhileATakenFileIsOpen(t *testing.T) {
	eachDropKind(t, deleting, func(d *dropFolder) {
		for range 2 {
			d.beginUpload("a", "b")
			r := d.claim()
			r.follow()
			r.close()

			if state := d.claim().follow(); state != (idle.State{}) {
				d.Fatalf("the next run: %+v", state)
			}
		}

		d.wantLoaded("a", "b", "a", "b")
	})
}

func TestRestOfATakenFileOutlivesARunButNotItsNode(t *testing.T) {
	t.Parallel()
	for reads := range 4 {
		for _, carryover := range []*connectors.Carryover{nil, {}} {
			d := newDropFolder(t, "csv", deleting)
			d.carryover = carryover
			continueWith, r := d.beginUpload("a"), d.claim()
			r.follow()

			continueWith("b\nc\nd\n")
			for range reads { // the last batch is never committed
				r.commit(len(r.pending))
				must(t, errors.Join(r.settle(), r.read(t.Context())))
			}

			if r.close(); carryover != nil {
				r = d.claim()
				r.follow()
				d.wantLoaded("a", "b", "c", "d")
			} else if d.warned("not all of that is loaded") != 1 {
				t.Errorf("after %d reads: %q", reads, d.warnings)
			} else if reads > 1 {
				wantFailure(t, d.claim().load(), connectors.ClassGap, "before it was read to its end")
			}
		}
	}
}

func TestTakenFileThatStaysTornIsReported(t *testing.T) {
	t.Parallel()
	d := newDropFolder(t, "csv.gz", deleting)
	continueWith, r := d.beginUpload("a"), d.claim()
	r.follow()

	continueWith(d.content("b")[:11])
	r.follow()
	d.pass(10 * time.Second)
	if state := r.follow(); state.IsBusy || d.warned("not all of that is loaded") != 1 {
		t.Errorf("%+v, with %q", state, d.warnings)
	}
}

func TestOldFileOfAnotherUserCostsNoTime(t *testing.T) {
	t.Parallel()
	for _, exits := range []bool{false, true} {
		d := newDropFolder(t, "csv", deleting)
		d.beginUpload("a")
		must(t, os.Chtimes(d.name, time.Time{}, time.Now().Add(-time.Minute)))

		if exits {
			d.drain()
		} else if state := d.claim().follow(); state != (idle.State{}) {
			t.Fatalf("%+v", state)
		}

		d.wantLoaded("a")
		d.wantFiles(0)
	}
}

func TestExitOnEmptyWaitsUntilAFreshFileIsQuiet(t *testing.T) {
	t.Parallel()
	d := newDropFolder(t, "csv", deleting)
	d.spec.ExitOnEmpty = true
	continueWith := d.beginUpload("a")

	source, looks := d.source(), 0
	source.Now = func() time.Time {
		if looks++; looks == 5 {
			continueWith("b\n")
		}

		return d.now.Add(time.Duration(looks) * 2 * time.Second)
	}

	r := d.claimFrom(source)
	if must(t, r.read(t.Context())); len(r.pending) != 2 {
		t.Errorf("the first batch has %v", r.pending)
	}
}

func TestRouteThatGuessesWarnsOnce(t *testing.T) {
	t.Parallel()
	for want, configs := range [][]Config{{{Delete: true, CompleteFiles: true}, {Delete: true, UnchangedFor: time.Second}, {}}, {deleting, {MoveTo: t.TempDir()}}} {
		for _, cfg := range configs {
			d := newDropFolder(t, "csv", cfg)
			d.send("a")

			source := d.source()
			for range 2 {
				d.claimFrom(source)
			}

			if d.warned("set unchanged_for") != want {
				t.Errorf("%+v: %q", cfg, d.warnings)
			}
		}
	}
}

func TestFileWithoutRecordsIsNotTakenWithoutAWord(t *testing.T) {
	t.Parallel()
	d := newDropFolder(t, "csv", Config{Delete: true, CompleteFiles: true})
	for _, content := range []string{"v\n", "v\na\n", "a row without a header\n"} {
		d.awaitTick()
		write(t, d.name, content)
		d.claim().follow()
		d.wantFiles(0)
	}

	if d.warned("stock.csv was deleted, but no record came from it") != 2 {
		t.Errorf("%q", d.warnings)
	}
}

func TestCorrectedFileReplacesOneWithoutACommit(t *testing.T) {
	eachDropKind(t, deleting, func(d *dropFolder) {
		correct := func(committed int, values ...string) error {
			d.send("wrong", "x", "y")
			r := d.claim()
			for len(r.pending) == 0 || r.pending[0].rows == nil {
				r.commit(len(r.pending))
				must(d, errors.Join(r.settle(), r.read(d.Context())))
			}

			r.commit(committed)
			r.close()
			d.send(values...)

			return d.claim().load()
		}

		if d.cfg.IsTyped() { // no record names the first of these files
			d.send("first")
			d.claim().follow()
			d.loaded = nil
		}

		wantFailure(d.T, correct(0, "a"), connectors.ClassGap, "deleted or replaced")

		d.commitInTransactions()
		d.claim().follow()
		must(d, correct(0, "b"))
		d.claim().follow()
		d.wantLoaded("a", "b")
		if d.warned("the new file is loaded instead") != 2 || d.loaded[0].ordinal < 3 {
			d.Errorf("%v, with %q", d.loaded, d.warnings)
		}

		wantFailure(d.T, correct(1, "c"), connectors.ClassGap, "deleted or replaced")
	})
}

func TestEndedPositionWithoutASealKeepsAFileThatLooksAlike(t *testing.T) {
	eachDropKind(t, Config{}, func(d *dropFolder) {
		d.send("a")
		batch, err := d.claim().reader.Read(d.Context())
		must(d, err)
		at, err := records.ParsePosition(batch.End)
		must(d, err)
		batch.Release()

		at.Sum = records.Checksum{} // 0.2.0 stored neither that nor the creation time
		d.record.Position = at.Encode()
		d.cfg.Delete, d.cfg.Path = true, d.name
		wantFailure(d.T, d.claim().load(), connectors.ClassGap, "cannot tell whether")
		d.wantFiles(1)

		// This is the advice of the error.
		hidden := filepath.Join(d.dir, ".copy")
		write(d.T, hidden, filesBelow(d.T, d.dir)[filepath.Base(d.name)])
		must(d, os.Rename(hidden, d.name))

		d.claim().follow()
		d.wantLoaded("a")
		d.wantFiles(0)
	})
}

func TestPositionIsSetByTheNumbersOfAllFilesOfAName(t *testing.T) {
	eachDropKind(t, deleting, func(d *dropFolder) {
		seek := func(number int64) (message.Position, error) {
			ctx := resume.WithRecords(d.Context(), map[string]checkpoint.Record{d.partition().ID: d.record})
			return d.source().Seek(ctx, d.partition(), strconv.FormatInt(number, 10))
		}

		d.send("a")
		d.claim().follow()
		d.send("b", "c", "d", "e", "f", "g")

		// The second file begins at 3. The first step enters it, and the others move inside it.
		for _, number := range []int64{4, 6, 5} {
			at, err := seek(number)
			must(d, err)
			d.record.Position = at
		}

		_, err := seek(2)
		wantFailure(d.T, err, connectors.ClassPermanent, "begins at record 3")

		d.claim().follow()
		d.wantLoaded("a", "d", "e", "f", "g")
	})
}

func TestPositionCanBeSetOnlyInTheFileThatIsThere(t *testing.T) {
	eachDropKind(t, deleting, func(d *dropFolder) {
		for value, want := range map[string][]string{"earliest": {"b", "c"}, "1": {"c"}, "latest": nil} {
			d.send("a")
			d.claim().follow()
			_, err := d.source().Seek(d.Context(), d.partition(), value)
			wantFailure(d.T, err, connectors.ClassPermanent, "has left its folder")

			d.send("b", "c")
			d.record.Position, err = d.source().Seek(d.Context(), d.partition(), value)
			must(d, err)

			d.loaded = nil
			d.claim().follow()
			d.wantLoaded(want...)
			d.wantFiles(0)
		}
	})
}
