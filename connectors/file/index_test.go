package file

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file/internal/partdir"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/internal/folders"
	"github.com/mqbridge/mqb/connectors/parts"
	"github.com/mqbridge/mqb/route"
)

// lake is a directory of parts that counts the names that are read from it.
type lake struct {
	*partdir.Directory
	t         *testing.T
	options   parts.Options
	names     int
	undeleted error // of receipts
	log       strings.Builder
}

func newLake(t *testing.T, layout parts.FolderConfig) *lake {
	options := parts.Options{Format: format.Config{Format: "raw"}, Codec: "none", Folders: &layout}
	return &lake{Directory: &partdir.Directory{Path: t.TempDir(), Mode: 0o600}, t: t, options: options}
}

func (l *lake) counted(fn func(string, int64) error) func(string, int64) error {
	return func(name string, size int64) error {
		l.names++
		return fn(name, size)
	}
}

func (l *lake) EachPart(ctx context.Context, stem string, fn func(string, int64) error) error {
	return l.Directory.EachPart(ctx, stem, l.counted(fn))
}

func (l *lake) EachIn(ctx context.Context, folder, stem string, fn func(string, int64) error) error {
	return l.Directory.EachIn(ctx, folder, stem, l.counted(fn))
}

func (l *lake) Delete(ctx context.Context, name string) error {
	if l.undeleted != nil && strings.HasSuffix(name, ".receipt") {
		return l.undeleted
	}

	return l.Directory.Delete(ctx, name)
}

func (l *lake) tryOpen(source string, epoch uint64, at int64, promised ...checkpoint.Intent) (connectors.PartWriter, error) {
	claim := ordersClaim(epoch)
	claim.Partition.PartSource, claim.Record.Intents, claim.Log = source, promised, slog.New(slog.NewTextHandler(&l.log, nil))
	if at > 0 {
		claim.Record.Position = position(at)
	}

	w, err := parts.Open(l.t.Context(), claim, l, l.options)
	if err == nil {
		l.t.Cleanup(func() { _ = w.Close() })
	}

	return w, err
}

func (l *lake) open(source string, epoch uint64, at int64, promised ...checkpoint.Intent) connectors.PartWriter {
	l.t.Helper()
	w, err := l.tryOpen(source, epoch, at, promised...)
	must(l.t, err)
	return w
}

// publish writes a part for each of the records [from, end), and returns the last promise.
func (l *lake) publish(w connectors.PartWriter, from, end int64) (in checkpoint.Intent) {
	l.t.Helper()
	for n := from; n < end; n++ {
		stage(l.t, w, `{"f":"a"}`)
		in = seal(l.t, w, n, n+1)
		must(l.t, w.Publish(l.t.Context(), in))
	}

	return in
}

func (l *lake) glob(pattern string) []string {
	paths, err := filepath.Glob(filepath.Join(l.Path, pattern))
	must(l.t, err)
	return paths
}

func (l *lake) expectRegressed(source string, epoch uint64, at int64) {
	l.t.Helper()
	if _, err := l.tryOpen(source, epoch, at); !errors.Is(err, checkpoint.ErrRegressed) {
		l.t.Errorf("%s at record %d: %v", source, at, err)
	}
}

var lakeLayouts = map[string]parts.FolderConfig{"flat": {}, "sets": {Folders: []string{"f"}}}

func TestAStartReadsNoMoreNamesInAnOldDirectory(t *testing.T) {
	t.Parallel()
	for name, layout := range lakeLayouts {
		costAt := func(age int64) [3]int {
			l := newLake(t, layout)
			killed := l.open("log", 1, 0)
			last := l.publish(killed, 0, age)
			stage(t, killed, `{"f":"a"}`)

			var cost [3]int
			for i, start := range []func(){
				func() { l.open("log", 2, age-1, last) },
				func() { l.open("log", 3, age) },
				func() { l.open("new", 1, 0) },
			} {
				l.names = 0
				start()
				cost[i] = l.names
			}

			if left := l.glob(".*"); len(left) > 0 {
				t.Errorf("%s: left over: %q", name, left)
			}

			if entries := l.glob("_mqb-manifests/index/*/*.entry"); len(entries) != 2 {
				t.Errorf("%s: two partitions have the entries %q", name, entries)
			}

			l.expectRegressed("log", 4, age-1)
			l.expectRegressed("log", 4, 1)
			l.expectRegressed("log", 1, 0)
			return cost
		}

		if young, old := costAt(3), costAt(30); young != old {
			t.Errorf("%s: starts read %v names, but %v when it was young", name, old, young)
		}
	}
}

func TestPartsWithoutAnIndexAreFound(t *testing.T) {
	t.Parallel()
	for _, layout := range lakeLayouts {
		l := newLake(t, layout)
		l.publish(l.open("old", 1, 0), 0, 3)
		must(t, os.RemoveAll(filepath.Join(l.Path, "_mqb-manifests/index")))
		write(t, filepath.Join(l.Path, ".spool-old-0000000000-00000000000000000001-run-4"), "of an older release")

		// The first new partition takes the census, and the second one reads it.
		l.publish(l.open("later", 1, 0), 0, 3)
		l.expectRegressed("old", 1, 0)

		// An older release has written this partition after the census.
		for _, entry := range l.glob("_mqb-manifests/index/*/*.entry") {
			must(t, os.Remove(entry))
		}

		l.expectRegressed("later", 2, 0)
		l.expectRegressed("later", 1, 2)

		l.open("old", 2, 3)
		l.names = 0
		if l.open("old", 3, 3); l.names != 1 || len(l.glob(".*")) > 0 {
			t.Errorf("the second start read %d names, and left %q", l.names, l.glob(".*"))
		}

		l.expectRegressed("old", 4, 2)
	}
}

// Hazard: a program that reads the whole place takes the index for records, or half a census hides old parts.
func TestTheCensusHasOnlyEmptyFilesAndCountsOnlyWhole(t *testing.T) {
	t.Parallel()
	l := newLake(t, parts.FolderConfig{})
	const inputs = 25
	for i := range inputs {
		l.publish(l.open(fmt.Sprint("old", i), 1, 0), 0, 1)
	}

	must(t, os.RemoveAll(filepath.Join(l.Path, "_mqb-manifests/index")))
	l.open("later", 1, 0)
	census := l.glob("_mqb-manifests/index/*census/*")
	for _, name := range census {
		if info, err := os.Stat(name); err != nil || info.Size() > 0 || len(census) != 2 {
			t.Fatalf("the census has the files %q, and not all are empty: %v", census, err)
		}
	}

	must(t, os.Remove(census[0]))
	for i := range inputs {
		l.expectRegressed(fmt.Sprint("old", i), 1, 0)
	}
}

func TestOnlyReceiptsThatNoRunCanCreateAgainAreDeleted(t *testing.T) {
	t.Parallel()
	l := newLake(t, parts.FolderConfig{Folders: []string{"f"}, DeleteReceipts: true})
	zombie := l.open("log", 1, 0)
	kept := l.publish(zombie, 0, 3)
	stage(t, zombie, `{"f":"a"}`)
	inherited := seal(t, zombie, 3, 4)

	owner := l.open("log", 2, 3, inherited)
	stage(t, owner, `{"f":"a"}`)
	_, err := owner.Seal(t.Context(), inherited.From, inherited.End, inherited.Name)
	must(t, errors.Join(err, owner.Publish(t.Context(), inherited)))
	last := l.publish(owner, 4, 8)

	want := []string{filepath.Join(l.Path, kept.Name), filepath.Join(l.Path, inherited.Name), filepath.Join(l.Path, last.Name)}
	if got := l.glob("_mqb-manifests/*.receipt"); !slices.Equal(got, want) || len(l.glob("f=a/*")) != 8 {
		t.Errorf("the receipts are %q, want %q; %d parts", got, want, len(l.glob("f=a/*")))
	}

	if !strings.Contains(last.Name, last.ID) {
		t.Errorf("another route could promise the name %s", last.Name)
	}

	l.expectRegressed("log", 3, 5)

	l.undeleted = fs.ErrPermission
	l.publish(owner, 8, 11)
	if n := strings.Count(l.log.String(), "a receipt stays"); n != 1 {
		t.Errorf("%d warnings without the right to delete", n)
	}
}

func TestReceiptsStayByDefault(t *testing.T) {
	t.Parallel()
	l := newLake(t, lakeLayouts["sets"])
	l.publish(l.open("log", 1, 0), 0, 3)
	if got := l.glob("_mqb-manifests/*.receipt"); len(got) != 3 {
		t.Errorf("the receipts are %q", got)
	}

	deleting := parts.FolderConfig{DeleteReceipts: true}
	err := (&Config{Path: l.Path, Format: "raw", NameBy: "source_position", FolderConfig: deleting}).Validate(route.Output)
	if !strings.Contains(fmt.Sprint(err), "has no effect") || len(folders.Check(deleting, route.Input)) == 0 {
		t.Errorf("delete_receipts is accepted without receipts: %v", err)
	}
}
