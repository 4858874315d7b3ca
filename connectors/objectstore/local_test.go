//go:build servers

package objectstore

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/route"
)

var folderTests = storeTests{
	"unfinished files":   testUnfinishedFiles,
	"untidy directory":   testUntidyDirectory,
	"changed while open": testChangedWhileOpen,
	"file roots":         testFileRoots,
	"permissions":        testPermissions,
	"missing mount":      testMissingMount,
	"lost mount":         testMountLostInAListing,
	"locality":           testLocality,
}

func testUnfinishedFiles(t *testing.T, store testStore) {
	p := store.newPrefix(t)
	check(t, os.MkdirAll(p.path, 0o700))
	for name, age := range map[string]time.Duration{".spool-upload-dead": 2 * time.Hour, ".spool-upload-live": 0} {
		check(t, os.WriteFile(p.path+"/"+name, []byte("half"), 0o600))
		check(t, os.Chtimes(p.path+"/"+name, time.Time{}, time.Now().Add(-age)))
	}

	// The gate closes once the content is on the disk.
	answers := []error{nil, connectors.ErrGateClosed}
	err := p.put(t.Context(), blob.Upload{Key: "a", Content: blob.Bytes([]byte("row")), Gate: func() (err error) {
		p.expectContent("")
		err, answers = answers[0], answers[1:]
		return err
	}})
	expectIs(t, err, connectors.ErrGateClosed)

	if left, _ := os.ReadDir(p.path); len(left) != 1 || left[0].Name() != ".spool-upload-live" {
		t.Errorf("the folder has %v", left)
	}
}

func testUntidyDirectory(t *testing.T, store testStore) {
	p := store.newPrefix(t)
	p.write("a.txt", "row")
	check(t, errors.Join(syscall.Mkfifo(p.path+"/pipe", 0o600), os.Symlink(".", p.path+"/loop"), os.Symlink("gone", p.path+"/dangling"), os.Symlink("a.txt", p.path+"/link")))
	check(t, os.Symlink("itself", p.path+"/itself"))
	newInputRig(t, p.input("")).expect("row row")
	newInputRig(t, p.at(p.url+"/a.txt").input("")).expect("row")

	expectClass(t, p.Classify(p.create("a.txt/b", "x")), connectors.ClassPermanent, "move the file")
	expectClass(t, p.Classify(p.create(strings.Repeat("n", 256), "x")), connectors.ClassPermanent, "shorter name")
	expectClass(t, p.Classify(p.create("../b", "x")), connectors.ClassPermanent, "not a plain path")

	check(t, os.WriteFile(p.path+"/caf\xe9", []byte("row"), 0o600))
	newInputRig(t, p.input("")).expectError(connectors.ClassPermanent, "rename the file")
}

func testChangedWhileOpen(t *testing.T, store testStore) {
	p := store.newPrefix(t)
	p.write("a", numberedLines("%0999d", 0, 20_000))
	r := newInputRig(t, p.input("format: raw,"), "batch_size: 1")
	_, err := r.readBatch()
	check(t, err)

	check(t, os.WriteFile(p.path+"/a", []byte(numberedLines("%0999d", 1, 20_001)), 0o600))
	r.expectError(connectors.ClassGap, "was replaced before it was read to its end")
}

func testFileRoots(t *testing.T, store testStore) {
	p, outside := store.newPrefix(t), store.newPrefix(t)
	p.write("a", "inside")
	outside.write("a", "outside")
	check(t, os.Symlink(outside.path, p.path+"/out"))

	rules, err := access.New(access.Options{FileRoots: []string{p.path}})
	check(t, err)
	p.bucket, err = openBucket(t.Context(), &Config{URL: p.url}, rules)
	check(t, err)
	check(t, p.store.Probe(t.Context()))
	p.expectContent("inside")

	_, read := p.Read(t.Context(), "out/a")
	_, listed := p.listPage(t.Context(), p.prefix+"out/", "", 1)
	for _, err := range []error{read, listed, p.create("out/b", "x")} {
		expectClass(t, err, connectors.ClassPermanent, "--file-root")
	}

	outside.expectContent("outside")
}

func testPermissions(t *testing.T, store testStore) {
	for query, want := range map[string]string{"": "drwx------ -rw-------", "?permissions=0660": "drwxrwx--- -rw-rw----"} {
		p := store.newPrefix(t)
		p.at(p.url+query).write("day/a", "row")
		dir, err := os.Stat(p.path + "/day")
		check(t, err)
		file, err := os.Stat(p.path + "/day/a")
		check(t, err)

		if got := fmt.Sprint(dir.Mode(), file.Mode()); got != want {
			t.Errorf("%q: %s, want %s", query, got, want)
		}
	}
}

func testLocality(t *testing.T, store testStore) {
	p := store.newPrefix(t)
	for line, want := range map[string]string{"": "n1/1-of-1 on n1", "shared_storage: true": "1-of-1 on "} {
		partitions, err := newInputRig(t, p.input(""), line).source.Partitions(t.Context())
		if check(t, err); partitions[0].ID+" on "+partitions[0].Node != want {
			t.Errorf("%q: %+v, want %s", line, partitions, want)
		}
	}

	for _, nameBy := range []string{nameByPosition, "write_time"} {
		if c := (&Config{URL: p.url, NameBy: nameBy}); c.sinkCapabilities().Locality != route.NodeLocal || inputCapabilities(c).Locality != route.NodeLocal {
			t.Errorf("%s: the folder counts as shared", nameBy)
		}
	}
}

// withoutMetadata is a folder on a file system without extended attributes.
type withoutMetadata struct{ blob.Store }

func (withoutMetadata) Probe(context.Context) error { return blob.ErrNoMetadata }

func TestOnlyAutomaticNamesNeedMetadata(t *testing.T) {
	t.Parallel()
	p := folderStore.newPrefix(t)
	p.store = withoutMetadata{p.store}
	for _, isAuto := range []bool{true, false} {
		place := &partBucket{bucket: p.bucket, isAuto: isAuto}
		check(t, (&sink{spec: new(route.Spec)}).probe(t.Context(), place))
		if (place.weakness != nil) != isAuto {
			t.Errorf("auto is %t, and the weakness is %v", isAuto, place.weakness)
		}
	}
}
