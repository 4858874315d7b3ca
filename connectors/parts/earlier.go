package parts

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/logging"
)

var _ connectors.PartMatcher = (*writer)(nil)

// earlierParts are the parts of the partition that ended at or after the position when the run began. After Open,
// only the staging goroutine uses them.
type earlierParts struct {
	// names has all their ranges, with the names of those that may be repeated.
	names map[connectors.Range][]string
	// hasDiffered means that the open part was compared in vain.
	hasDiffered              bool
	hasLoggedSame, hasWarned bool
}

// comparesParts reports whether parts with the same range may have different records.
func (w *inventory) comparesParts() bool { return w.isChanging || w.options.Shared }

// noteEarlier reserves the range of a part. A new part with that range gets another name.
func (w *inventory) noteEarlier(name string, r connectors.Range, mayRepeat bool) {
	names := w.earlier.names[r]
	extension := w.options.Extension()
	if w.options.writesSets() {
		extension = receiptExtension
	}

	if mayRepeat && strings.HasSuffix(name, "."+extension) {
		names = append(names, name)
	}

	w.earlier.names[r] = names
}

// Earlier implements connectors.PartMatcher.
func (w *inventory) Earlier() []connectors.Range {
	ranges := slices.DeleteFunc(slices.Collect(maps.Keys(w.earlier.names)), func(r connectors.Range) bool { return len(w.earlier.names[r]) == 0 })
	slices.SortFunc(ranges, func(a, b connectors.Range) int { return cmp.Compare(a.First, b.First) })
	return ranges
}

// Repeats implements connectors.PartMatcher.
func (w *writer) Repeats(ctx context.Context, earlier connectors.Range) (bool, error) {
	for _, name := range w.earlier.names[earlier] {
		_, label, err := w.labels.Stat(ctx, name)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return false, w.wrapError("look at part "+name, err)
		}

		if !w.hasContent(label.Content) {
			continue
		}

		w.noteRepeat(name)
		return true, nil
	}

	w.earlier.hasDiffered = true
	return false, nil
}

func (w *inventory) noteRepeat(name string) {
	if !w.earlier.hasLoggedSame && w.claim.Log != nil {
		w.claim.Log.Info("skipping records that existing parts have already", "first", name)
	}

	w.earlier.hasLoggedSame, w.earlier.hasDiffered = true, false
}

// newName returns the name for a new part. Its date is that of the promise, so it stays if the part is created later.
func (w *writer) newName(r connectors.Range) string {
	return w.nameIn(time.Now().UTC().Format(w.options.DateLayout), r, w.options.Extension())
}

// nameIn returns a name for a range that no earlier part has taken.
func (w *inventory) nameIn(folder string, r connectors.Range, extension string) string {
	if _, isTaken := w.earlier.names[r]; isTaken || w.options.Unconditional || w.deletesReceipts() {
		extension = "r" + w.id + "." + extension
	}

	if w.isGuest {
		extension = guestMark + extension
	}

	name := folder + partName(w.nameStem(), r.First, r.Last, extension)
	if w.earlier.hasDiffered {
		w.warnOfDifference(name)
	}

	return name
}

func (w *inventory) warnOfDifference(name string) {
	if !w.earlier.hasWarned && w.claim.Log != nil {
		w.earlier.hasWarned = true
		w.claim.Log.Warn("existing parts have the same positions, but are not known to have the same records: the new records are written too", "first", name, logging.Surprise)
	}
}
