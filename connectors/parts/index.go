package parts

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

const (
	indexFolder = receiptFolder + "index/"
	// maxInStem is how many parts may share the stem of an entry. It is one page of a listing.
	maxInStem = 1000
	// sortedEntries is how many names in order show that a listing is sorted. Those of S3 Express aren't.
	sortedEntries = 32
)

// managedPlace is a FolderPlace that gets an index, and whose receipts can be deleted.
type managedPlace interface {
	FolderPlace
	// IsLocal reports whether finding a prefix means reading the whole folder.
	IsLocal() bool
	Delete(ctx context.Context, name string) error
}

// indexEntry says where the last parts of a partition are. It is stored as the name of an empty file, so it
// needs no right to read or replace, and readers of the place find no records in it.
type indexEntry struct {
	// number counts the entries of the partition. Only the highest one is valid.
	number int64
	// owner is a hash of the lineage and its layout. The entry says nothing to any other.
	owner string
	// All parts end before the record end, except those whose names begin with stem. In a local place,
	// stem is a whole name. It may be empty.
	end  int64
	stem string
}

// partIndex spares a start the listing of all parts (see doc.go). A nil partIndex does nothing.
type partIndex struct {
	*inventory
	tree          managedPlace
	folder, owner string

	mu     sync.Mutex
	newest indexEntry
	// files are the entries that the next one replaces, in a local place.
	files  []string
	end    int64 // follows all known parts
	inStem int
}

// newIndex returns nil for a place without an index.
func newIndex(w *inventory) *partIndex {
	tree, ok := w.place.(managedPlace)
	if !ok || w.options.Unconditional {
		return nil
	}

	owner := shortHash(fmt.Sprintln(w.claim.RouteUID, w.claim.Series, w.claim.Leg, w.options.Shared, w.options.layoutMark()))
	return &partIndex{inventory: w, tree: tree, folder: indexFolder + shortHash(w.key) + "/", owner: owner}
}

func shortHash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return fmt.Sprintf("%x", sum[:8])
}

// entryName sorts the newest entry first. It leaves out the key, which may fill most of a name.
func (x *partIndex) entryName(e indexEntry) string {
	stem := base64.RawURLEncoding.EncodeToString([]byte(strings.Replace(e.stem, x.nameStem(), "*", 1)))
	return fmt.Sprintf("%s_%019d.%s.%d.%s.entry", x.folder, math.MaxInt64-e.number, e.owner, e.end, stem)
}

func (x *partIndex) parseEntry(name string) (e indexEntry, ok bool) {
	fields := strings.Split(strings.TrimPrefix(name, x.folder+"_"), ".")
	if len(fields) != 5 {
		return e, false
	}

	countdown, err1 := strconv.ParseUint(fields[0], 10, 63)
	end, err2 := strconv.ParseUint(fields[2], 10, 63)
	stem, err3 := base64.RawURLEncoding.DecodeString(fields[3])
	e = indexEntry{number: math.MaxInt64 - int64(countdown), owner: fields[1], end: int64(end), stem: strings.Replace(string(stem), "*", x.nameStem(), 1)}
	return e, errors.Join(err1, err2, err3) == nil && countdown > 0 && (e.stem == "" || fs.ValidPath(e.stem)) && x.entryName(e) == name
}

// readNewest finds the valid entry. If two writers took the same number, neither is trusted.
func (x *partIndex) readNewest(ctx context.Context) error {
	errEnough := errors.New("enough")
	previous, seen, isSorted := "", 0, !x.tree.IsLocal()
	err := x.tree.EachIn(ctx, x.folder, "", func(name string, _ int64) error {
		entry, ok := x.parseEntry(name)
		switch {
		case !ok:
			return nil
		case entry.number > x.newest.number:
			x.newest = entry
		case entry.number == x.newest.number:
			x.newest.owner = ""
		}

		if x.tree.IsLocal() {
			x.files = append(x.files, name)
		}

		isSorted, previous = isSorted && name > previous, name
		if seen++; isSorted && seen == sortedEntries {
			return errEnough
		}

		return nil
	})
	if errors.Is(err, errEnough) {
		return nil
	}

	return err
}

// eachRecent calls fn for at least the parts that end at or after the position. It calls nothing and
// returns false if only a listing of all parts can find them.
func (x *partIndex) eachRecent(ctx context.Context, position int64, fn func(string, int64) error) (isComplete bool, err error) {
	if x == nil {
		return false, nil
	}

	if err := x.readNewest(ctx); err != nil {
		return false, err
	}

	if x.newest.number == 0 {
		return x.isUnwritten(ctx, position)
	}

	if x.newest.owner != x.owner || x.newest.end > position {
		x.newest.owner = "" // a new entry will have the result of the listing
		return false, nil
	}

	x.end = max(x.end, x.newest.end)
	switch folder, stem := path.Split(x.newest.stem); {
	case stem == "":
		return true, nil
	case !x.tree.IsLocal():
		return true, x.tree.EachIn(ctx, folder, stem, func(name string, size int64) error {
			x.inStem++
			return fn(name, size)
		})
	}

	size, err := x.tree.Size(ctx, x.newest.stem)
	if err == nil {
		return true, fn(x.newest.stem, size)
	}

	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}

	return true, err
}

// include notes a part that exists or is promised, while the run starts.
func (x *partIndex) include(r connectors.Range) {
	if x != nil {
		x.end = max(x.end, r.Last+1)
	}
}

// begin makes sure that the next start finds an entry, even if this run writes nothing.
func (x *partIndex) begin(ctx context.Context, position int64) error {
	switch {
	case x == nil || x.newest.owner == x.owner:
		return nil
	case x.tree.IsLocal():
		return x.addEntry(ctx, "")
	}

	folder := time.Now().UTC().Format(x.options.DateLayout)
	if x.options.writesSets() {
		folder = receiptFolder
	}

	return x.addEntry(ctx, x.sharedStem(folder, connectors.Range{First: position, Last: position}))
}

// announce must succeed before a part or a receipt gets a name, or the name is blocked.
func (x *partIndex) announce(ctx context.Context, name string) error {
	folder, base := path.Split(name)
	key, r, ok := parsePart(base)
	if x == nil || !ok || key != x.key {
		return nil
	}

	x.mu.Lock()
	defer x.mu.Unlock()

	stem := name
	if !x.tree.IsLocal() {
		stem = x.newest.stem
		if x.inStem++; stem == "" || !strings.HasPrefix(name, stem) || x.inStem > maxInStem {
			stem, x.inStem = x.sharedStem(folder, r), 1
		}
	}

	if stem != x.newest.stem {
		if err := x.claim.Gate(); err != nil {
			return err
		}

		if err := x.addEntry(ctx, stem); err != nil {
			return err
		}
	}

	x.end = max(x.end, r.Last+1)
	return nil
}

// sharedStem returns how the names of 100 to 1,000 parts of this size begin.
func (x *partIndex) sharedStem(folder string, r connectors.Range) string {
	free := len(strconv.FormatInt(r.Last-r.First+1, 10)) + 2
	return folder + x.nameStem() + message.SortKey(r.First)[:max(message.SortKeyDigits-free, 0)]
}

func (x *partIndex) addEntry(ctx context.Context, stem string) error {
	// After a failure the entry may exist. So its number is used up, and the previous stem is void.
	x.newest = indexEntry{number: x.newest.number + 1, owner: x.owner, end: x.end}
	entry := x.newest
	entry.stem = stem

	name := x.entryName(entry)
	if err := x.tree.Create(ctx, name, nil); err != nil {
		return fmt.Errorf("add to %s: %w", indexFolder, err)
	}

	x.newest = entry
	if x.tree.IsLocal() {
		for _, old := range x.files {
			_ = x.tree.Delete(ctx, old) // the next run tries again
		}

		x.files = append(x.files[:0], name)
	}

	return nil
}
