package parts

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

// A census has a hash of each key that had parts. Like the entries, it is stored in the names of empty files, so
// that a program which reads the whole place finds no records in it. Two keys with one hash only cost a listing.
const censusHashLength, hashesPerName = 8, 20

// isUnwritten reports whether a partition without an entry is known to have no parts. Older releases
// write no entries. So it must be in its first run, and missing from the census that the first such partition took.
func (x *partIndex) isUnwritten(ctx context.Context, position int64) (bool, error) {
	if x.claim.Epoch > 1 || position > 0 || len(x.covered) > 0 {
		return false, nil
	}

	folder := indexFolder + x.options.layoutMark() + "census/"
	hashes, err := x.readCensus(ctx, folder)
	if err == nil && hashes == nil {
		hashes, err = x.takeCensus(ctx, folder)
	}

	return err == nil && !hashes[censusHash(x.key)], err
}

func censusHash(key string) string { return shortHash(key)[:censusHashLength] }

// readCensus returns nil unless all files of some census exist. Several partitions may have taken one at the same time.
func (x *partIndex) readCensus(ctx context.Context, folder string) (map[string]bool, error) {
	hashes, files, isComplete := map[string]bool{}, map[string]int{}, false
	err := x.tree.EachIn(ctx, folder, "_", func(name string, _ int64) error {
		fields := strings.Split(path.Base(name), ".") // the census, its number of files, and hashes
		if len(fields) < 2 {
			return nil
		}

		files[fields[0]]++
		isComplete = isComplete || fmt.Sprint(files[fields[0]]) == fields[1]
		for _, hash := range fields[2:] {
			hashes[hash] = true
		}

		return nil
	})
	if !isComplete {
		return nil, err
	}

	return hashes, err
}

func (x *partIndex) takeCensus(ctx context.Context, folder string) (map[string]bool, error) {
	hashes := map[string]bool{"none": true} // an empty census needs a file too
	err := x.labels.EachPart(ctx, partStem, func(found string, _ int64) error {
		if key, _, ok := parsePart(path.Base(found)); ok {
			hashes[censusHash(key)] = true
		}

		return nil
	})
	if err != nil {
		return nil, err
	}

	sorted := slices.Sorted(maps.Keys(hashes))
	stem := fmt.Sprintf("%s_%s.%d.", folder, shortHash(strings.Join(sorted, "")), (len(sorted)+hashesPerName-1)/hashesPerName)
	for some := range slices.Chunk(sorted, hashesPerName) {
		if err := x.tree.Create(ctx, stem+strings.Join(some, "."), nil); err != nil {
			return nil, fmt.Errorf("add to %s: %w", indexFolder, err)
		}
	}

	return hashes, nil
}
