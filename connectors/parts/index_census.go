package parts

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
)

// isUnwritten reports whether a partition without an entry is known to have no parts. Older releases
// write no entries. So it must be in its first run, and missing from the census: the hashes of the keys that had
// parts when the first such partition started.
func (x *partIndex) isUnwritten(ctx context.Context, position int64) (bool, error) {
	if x.claim.Epoch > 1 || position > 0 || len(x.covered) > 0 {
		return false, nil
	}

	name := indexFolder + "_" + x.options.layoutMark() + "census"
	census, err := x.tree.Read(ctx, name)
	if errors.Is(err, fs.ErrNotExist) {
		if census, err = x.takeCensus(ctx, name); err != nil {
			return false, err
		}
	}

	// An unreadable census may be in an archive tier. A listing still gives the answer.
	return err == nil && !strings.Contains(string(census), shortHash(x.key)), nil
}

func (x *partIndex) takeCensus(ctx context.Context, name string) ([]byte, error) {
	keys := map[string]bool{}
	err := x.labels.EachPart(ctx, partStem, func(found string, _ int64) error {
		if key, _, ok := parsePart(path.Base(found)); ok {
			keys[shortHash(key)+"\n"] = true
		}

		return nil
	})
	if err != nil {
		return nil, err
	}

	census := []byte(strings.Join(slices.Sorted(maps.Keys(keys)), ""))
	return census, x.tree.Create(ctx, name, census)
}
