//go:build servers

package objectstore

import (
	"io"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/rest"
)

type storeTests = map[string]func(*testing.T, testStore)

// runStoreSuite isn't parallel, because some tests set variables.
func runStoreSuite(t *testing.T, store testStore, more ...storeTests) {
	common := storeTests{
		"output":        testOutputConformance,
		"input":         testInputConformance,
		"names":         testNamesAndListings,
		"pinned ranges": testPinnedRanges,
		"one winner":    testOneWriterWins,
		"stale owner":   testStaleOwner,
		"start":         testCostOfAStart,
		"large upload":  testLargeUpload,
	}
	for _, tests := range append(more, common) {
		for name, test := range tests {
			t.Run(name, func(t *testing.T) { test(t, store) })
		}
	}
}
func TestStoreFolder(t *testing.T) { runStoreSuite(t, folderStore, folderTests) }

func testNamesAndListings(t *testing.T, store testStore) {
	p := store.newPrefix(t)
	names := []string{".hidden/a", "a-b", "a/b", "a0", "city=São Paulo/x+y", "city=a%2Fb/100%", "city=a%2Fb/q?x=1&y#z", "日本/語"}
	for _, name := range names {
		check(t, p.create(name, name))
		if found, err := p.head(t.Context(), name); err != nil || found.Size != int64(len(name)) || found.Metadata[metaPromise] != "Id-1" {
			t.Errorf("%s: %+v, %v", name, found, err)
		}
	}

	for query, want := range map[blob.Query][]string{
		{Limit: 1}:                       names,
		{Limit: 3}:                       names,
		{Limit: 9, Prefix: "city=São P"}: names[4:5],
		{Limit: 9, Prefix: "city=a%2Fb/", Shallow: true}: names[5:7],
		{Limit: 9, Prefix: "a", Shallow: true}:           {"a-b", "a0", "a/"},
		{Limit: 1, Prefix: "city=", Shallow: true}:       {"city=São Paulo/", "city=a%2Fb/"},
		{Limit: 9, Prefix: "missing/"}:                   nil,
	} {
		var keys []string
		page := p.list(query)
		for _, o := range page.Objects {
			keys = append(keys, o.Key)
		}

		if got := strings.ReplaceAll(strings.Join(append(keys, page.Folders...), "|"), p.prefix, ""); got != strings.Join(want, "|") {
			t.Errorf("%+v: %s, want %q", query, got, want)
		}
	}

	newInputRig(t, p.input("format: raw,")).expect(strings.Join(names[1:], " "))

	_, err := p.head(t.Context(), "missing")
	expectIs(t, err, fs.ErrNotExist)
	_, err = p.Read(t.Context(), "missing")
	expectIs(t, err, fs.ErrNotExist)
}

func testPinnedRanges(t *testing.T, store testStore) {
	p := store.newPrefix(t)
	p.write("a", "0123456789")
	listed := p.list(blob.Query{Limit: 9}).Objects[0]
	for span, want := range map[blob.Range]string{{}: "0123456789", {Offset: 7}: "789", {Length: 2}: "01", {Offset: 3, Length: 2}: "34", {Offset: 9, Length: 1}: "9"} {
		body, err := p.store.Get(t.Context(), listed, span)
		check(t, err)
		if got, err := io.ReadAll(body); string(got) != want || err != nil {
			t.Errorf("%+v: %q, %v", span, got, err)
		}

		check(t, body.Close())
	}

	p.write("a", "abcdefghij")
	_, err := p.download(t.Context(), listed, blob.Range{Offset: 3})
	expectIs(t, err, blob.ErrChanged)

	check(t, p.store.Delete(t.Context(), listed.Key))
	_, err = p.download(t.Context(), listed, blob.Range{})
	expectIs(t, err, blob.ErrChanged)
}

func testOneWriterWins(t *testing.T, store testStore) {
	p := store.newPrefix(t)
	var results [8]error
	var writers sync.WaitGroup
	for i := range results {
		writers.Go(func() { results[i] = p.create("new/folder/a", strconv.Itoa(i)) })
	}

	writers.Wait()
	winner := slices.Index(results[:], nil)
	p.expectContent(strconv.Itoa(winner))
	for i, err := range results {
		if i != winner {
			expectIs(t, err, fs.ErrExist)
		}
	}
}

func testStaleOwner(t *testing.T, store testStore) {
	for _, nameBy := range []string{"name_by: auto", "name_by: source_position"} {
		p := store.newPrefix(t)
		r := p.partsRig(nameBy)
		zombie := r.open("a")
		stale := r.promise(zombie, "old")
		owner := r.succeed("a", stale, connectors.PromiseRevoked)
		kept := r.promise(owner, "new")
		check(t, owner.Publish(t.Context(), kept))
		if err := zombie.Publish(t.Context(), stale); err == nil {
			t.Error("the old owner has published a revoked part")
		}

		r.succeed("a", kept, connectors.PromiseKept)
		p.expectContent("new\n")
	}
}

// chunkedContent is more than one request to Google or Azure carries.
func chunkedContent() string { return strings.Repeat(largeRow, 4)[:16<<20+1] }

func testLargeUpload(t *testing.T, store testStore) {
	p, content := store.newPrefix(t), chunkedContent()
	check(t, p.create("a b/c%2F+", content))
	expectIs(t, p.create("a b/c%2F+", "x"+content), fs.ErrExist)
	p.expectContent(content)
	if found, err := p.head(t.Context(), "a b/c%2F+"); found.Metadata[metaPromise] != "Id-1" {
		t.Errorf("%+v, %v", found, err)
	}
}

func TestStoreS3(t *testing.T) { runStoreSuite(t, startS3Store(t), remoteTests) }
func TestStoreGCS(t *testing.T) {
	store := startGCSStore(t)
	t.Run("one write a second", func(t *testing.T) { testOneWriteASecond(t, store) })

	// The emulator has no limit, and each probe would wait for a second.
	period := rest.RatePeriod
	t.Cleanup(func() { rest.RatePeriod = period })
	rest.RatePeriod = 0

	runStoreSuite(t, store, remoteTests, cloudTests, gcsTests)
}
func TestStoreAzure(t *testing.T) {
	runStoreSuite(t, startAzureStore(t), remoteTests, cloudTests, azureTests)
}
