package parts

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/message"
)

// inventory is what a run knows about the parts of its partition: whose they are, and which names are
// taken. Both kinds of writers build on it.
type inventory struct {
	options Options
	claim   connectors.Claim
	place   Place
	key     string // "<source>-<number>"
	covered []connectors.Range
	labels  LabelPlace // the same place
	id      string     // of the promises of this run
	index   *partIndex // may be nil
	// isChanging is route.SourceCapabilities.Changing.
	isChanging bool
	// isGuest means that new names have the guestMark.
	isGuest bool
	// empty has a part without records for each codec. It is set only if the writer mayMeetEmptyParts.
	empty map[Codec][]byte
	// lastCovered is the last receipt of a former route, if the position is before its end.
	lastCovered string

	// Only the staging goroutine uses these.
	content *contentHash
	earlier earlierParts
}

func takeInventory(ctx context.Context, claim connectors.Claim, at Place, options Options) (*inventory, error) {
	partition := claim.Partition
	if options.Shared {
		partition.PartSource = cmp.Or(partition.PartSource, partition.ID)
	}

	if partition.PartSource == "" {
		return nil, connectors.Permanent(fmt.Errorf("%s: partition %q of the source has no name for its parts", options.Sink, partition.ID), "")
	}

	w := &inventory{
		options: options, claim: claim, place: at, labels: withLabels(at), key: partKey(partition), id: runID(claim),
		isChanging: claim.Spec.InputCapabilities().Changing,
		earlier:    earlierParts{names: map[connectors.Range][]string{}},
	}
	if tree, ok := at.(FolderPlace); ok && options.writesSets() && !options.Unconditional {
		w.labels = receiptListing{tree}
	}

	if w.comparesParts() || options.writesSets() {
		w.content = newContentHash(claim, options.Format)
	}

	var err error
	if w.mayMeetEmptyParts() {
		if w.empty, err = emptyParts(); err != nil {
			return nil, w.wrapError("compress", err)
		}
	}

	if options.Shared {
		w.isGuest, err = w.mayHaveOwner(ctx)
	} else {
		w.covered, err = w.ownPlace(ctx)
	}

	if err != nil {
		return nil, err
	}

	w.index = newIndex(w)
	if err := w.removeLeftovers(ctx); err != nil {
		return nil, w.wrapError("list", err)
	}

	if err := w.checkParts(ctx); err != nil {
		return nil, err
	}

	return w, nil
}

// checkParts compares the parts with the position. If a part ends after the position and no intent
// announces it, the record went back (invariant 10). Blocked names and the parts of others are
// only noted.
func (w *inventory) checkParts(ctx context.Context) error {
	stored := w.claim.Record.Position
	position, isNumber := stored.Number()
	if !isNumber && !stored.IsZero() && !w.isChanging {
		return connectors.Permanent(fmt.Errorf("%s: partition %s: position %q is not a number", w.options.Sink, w.claim.Partition.ID, stored.Sort), "this source cannot name parts by position")
	}

	position = max(position, w.claim.Record.Counted)
	announced := map[string]bool{}
	for _, in := range w.claim.Record.Intents {
		announced[in.Name] = true
		w.index.include(connectors.Range{First: in.First, Last: in.Last})
		if w.comparesParts() {
			w.noteEarlier(in.Name, connectors.Range{First: in.First, Last: in.Last}, false)
		}
	}

	// Report the last of them, because nothing follows it.
	beyond, last := "", int64(-1)
	err := w.eachCandidate(ctx, position, func(name string, size int64) error {
		if strings.HasPrefix(name, SpoolStem) {
			return w.removeIfLeftover(name)
		}

		key, r, ok := parsePart(path.Base(name))
		if !ok || key != w.key || !w.options.Shared && isGuestPart(name) {
			return nil
		}

		if w.index.include(r); r.Last < position || announced[name] {
			return nil
		}

		switch isEmpty := w.isEmptyPart(name, size); {
		case w.options.Shared, w.isChanging && (isEmpty || w.isCovered(r)):
			w.noteEarlier(name, r, !isEmpty)
		case !w.isCovered(r) && r.Last > last:
			beyond, last = name, r.Last
		case w.isCovered(r) && isReceipt(name):
			w.noteEarlier(name, r, false)
			w.lastCovered = max(w.lastCovered, name)
		}

		return nil
	})
	if err != nil {
		return w.wrapError("list", err)
	}

	if beyond == "" {
		if err := w.index.begin(ctx, position); err != nil {
			return w.wrapError("start", err)
		}

		return nil
	}

	return remedy.PartsAhead(position, last+1).Attach(fmt.Errorf("%w: %s: partition %s: part %s ends at record %d, but the position is record %d",
		checkpoint.ErrRegressed, w.options.Sink, w.claim.Partition.ID, beyond, last, position))
}

// eachCandidate calls fn for at least the parts of the partition that end at or after the position.
func (w *inventory) eachCandidate(ctx context.Context, position int64, fn func(name string, size int64) error) error {
	if isComplete, err := w.index.eachRecent(ctx, position, fn); err != nil || isComplete {
		return err
	}

	return w.labels.EachPart(ctx, w.nameStem(), fn)
}

// nameStem begins the names of the partition's parts, after their folder.
func (w *inventory) nameStem() string { return partStem + w.key + "-" }

func (w *inventory) isCovered(r connectors.Range) bool {
	return slices.ContainsFunc(w.covered, func(c connectors.Range) bool { return c.First <= r.First && r.Last <= c.Last })
}

// wrapError adds the route, the partition and the place to an error.
func (w *inventory) wrapError(op string, err error) error {
	return w.place.Classify(fmt.Errorf("%s: route %s partition %s: %s in %s: %w", w.options.Sink, w.claim.Route, w.claim.Partition.ID, op, w.place, err))
}

// recordRange returns the first and the last record between two positions.
func (w *inventory) recordRange(from, end message.Position) (first, last int64, err error) {
	ok := true
	if !from.IsZero() {
		first, ok = from.Number()
	}

	last, ok2 := end.Number()
	if last--; !ok || !ok2 || last < first {
		return 0, 0, connectors.Permanent(fmt.Errorf("%s: partition %s: positions %q to %q are not a range of records", w.options.Sink, w.claim.Partition.ID, from.Sort, end.Sort), "")
	}

	return first, last, nil
}

// checkName refuses a promised name that would lead out of the place.
func (w *inventory) checkName(name string) error {
	if isReceipt(name) {
		return w.otherKindError(name)
	}

	folder, base := path.Split(name)
	if _, err := time.Parse(w.options.DateLayout, folder); base == "" || folder != "" && err != nil {
		return connectors.Permanent(fmt.Errorf("%s: %q is not the name of a part", w.options.Sink, name), "")
	}

	return nil
}

// Covered implements connectors.PartWriter. The numbers of a changing source may stand for other records
// by now, so its earlier parts are compared instead.
func (w *inventory) Covered() []connectors.Range {
	if w.isChanging {
		return nil
	}

	return w.covered
}

// otherKindError refuses a promise of the other kind of writer.
func (w *inventory) otherKindError(name string) error {
	return connectors.Permanent(fmt.Errorf("%s: route %s: %s was promised with another format or other folders", w.options.Sink, w.claim.Route, name),
		"run the previous version of the route until that part is written")
}

// requireFinished is Publish for a part that this run hasn't sealed. Another owner may have finished it.
func (w *inventory) requireFinished(ctx context.Context, in checkpoint.Intent, exists func(context.Context, checkpoint.Intent) (bool, error)) error {
	there, err := exists(ctx, in)
	if err == nil && !there {
		err = w.wrapError("publish", fmt.Errorf("part %s was not sealed by this run", in.Name))
	}

	return err
}
