// Package parts writes immutable parts, whose names are their ranges of records. A part that is
// written twice exists once (docs/protocol.md). A connector supplies the Place and calls Open.
package parts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/internal/crypt"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/route"
)

// Place is where the parts of a route are: a directory, or a prefix in a bucket. What its methods
// have created is durable when they return. Names that don't exist are fs.ErrNotExist.
type Place interface {
	String() string
	// EachName calls fn for each name, in no order.
	EachName(ctx context.Context, fn func(name string) error) error
	Read(ctx context.Context, name string) ([]byte, error)
	// Create writes a small file, and keeps an existing one. Replace replaces it.
	Create(ctx context.Context, name string, content []byte) error
	Replace(ctx context.Context, name string, content []byte) error
	Remove(name string) error
	// NewSpool creates a file for an unfinished part. Closing and removing it is up to the caller.
	NewSpool(name string) (*os.File, error)
	// Complete makes the content of a spool durable, if Publish doesn't do so.
	Complete(spool *os.File) error
	// Publish makes a complete spool visible under a name. It returns fs.ErrExist if the name
	// exists, since another owner may have made the part.
	Publish(ctx context.Context, spool *os.File, name string) error
	Size(ctx context.Context, name string) (int64, error)
	// Classify tells what an error means.
	Classify(err error) error
}

// Options are the settings of a sink that writes parts.
type Options struct {
	// Sink names the sink in errors.
	Sink   string
	Format format.Config
	Codec  Codec
	// Keys encrypts the parts, unless it is nil. Layout says how.
	Keys   *Keys
	Layout Layout
	// DateLayout names the folder of a new part, as for time.Format. It needs a LabelPlace that lists such folders.
	DateLayout string
	// Shared means that other routes may write to the place, so it has no manifest. Parts that are in the way
	// are compared by their content. It needs a LabelPlace.
	Shared bool
	// Unconditional means that the place may replace a part. Then each run has names of its own, and a
	// former owner may repeat records.
	Unconditional bool
}

// Extension returns the extension of the parts, such as jsonl.gz.
func (o Options) Extension() string {
	extension := o.Format.Extension() + o.Codec.Extension()
	if o.Keys != nil {
		extension += crypt.Extension
	}

	return extension
}

// SampleName returns a name that a part could have.
func (o Options) SampleName() string { return partName(partStem+"x-", 0, 0, o.Extension()) }

// Capabilities returns what a sink of parts declares.
func Capabilities(locality route.Locality) route.SinkCapabilities {
	return route.SinkCapabilities{
		Repeat: route.RepeatByName, Durable: true, OneWriter: true, Locality: locality,
		Why: "parts are named after the records in them and created only if absent",
	}
}

// Open returns the writer of a run. It creates the manifest, and makes sure that the checkpoint
// record knows all parts, which takes one listing of the place.
func Open(ctx context.Context, claim connectors.Claim, at Place, options Options) (connectors.PartWriter, error) {
	partition := claim.Partition
	if options.Shared {
		partition.PartSource = cmp.Or(partition.PartSource, partition.ID)
	}

	if partition.PartSource == "" {
		return nil, connectors.Permanent(fmt.Errorf("%s: partition %q of the source has no name for its parts", options.Sink, partition.ID), "")
	}

	w := &writer{
		options: options, claim: claim, place: at, labels: withLabels(at), key: partKey(partition), id: runID(claim),
		isChanging: claim.Spec.InputCapabilities().Changing, sealed: map[string]*spool{},
		earlier: earlierParts{names: map[connectors.Range][]string{}},
	}
	var err error
	if w.encoder, err = format.NewEncoder(options.Format, claim); err != nil {
		return nil, err
	}

	if w.comparesParts() {
		w.content = newContentHash(claim, options.Format)
	}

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

	if err := w.checkParts(ctx); err != nil {
		return nil, err
	}

	return w, nil
}

// checkParts compares the parts with the position. If a part ends after the position and no intent
// announces it, the record went back (invariant 10). Blocked names and the parts of others are
// only noted. checkParts also removes spools that earlier epochs of this partition left.
func (w *writer) checkParts(ctx context.Context) error {
	stored := w.claim.Record.Position
	position, isNumber := stored.Number()
	if !isNumber && !stored.IsZero() && !w.isChanging {
		return connectors.Permanent(fmt.Errorf("%s: partition %s: position %q is not a number", w.options.Sink, w.claim.Partition.ID, stored.Sort), "this source cannot name parts by position")
	}

	position = max(position, w.claim.Record.Counted)
	announced := map[string]bool{}
	for _, in := range w.claim.Record.Intents {
		announced[in.Name] = true
		if w.comparesParts() {
			w.noteEarlier(in.Name, connectors.Range{First: in.First, Last: in.Last}, false)
		}
	}

	// Report the last of them, because nothing follows it.
	beyond, last := "", int64(-1)
	err := w.labels.EachPart(ctx, partStem+w.key+"-", func(name string, size int64) error {
		if epoch, ok := spoolEpoch(name, w.key); ok {
			// Removing a spool also stops a zombie. One test needs a zombie that does damage,
			// so it disables this.
			if epoch < w.claim.Epoch && !hook.Disabled("spools") {
				if err := w.place.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
					return fmt.Errorf("remove a leftover: %w", err)
				}
			}

			return nil
		}

		key, r, ok := parsePart(path.Base(name))
		if !ok || key != w.key || r.Last < position || announced[name] || !w.options.Shared && isGuestPart(name) {
			return nil
		}

		switch isEmpty := w.isEmptyPart(name, size); {
		case w.options.Shared, w.isChanging && (isEmpty || w.isCovered(r)):
			w.noteEarlier(name, r, !isEmpty)
		case !w.isCovered(r) && r.Last > last:
			beyond, last = name, r.Last
		}

		return nil
	})
	if err != nil {
		return w.wrapError("list", err)
	}

	if beyond == "" {
		return nil
	}

	return &connectors.Error{
		Class: connectors.ClassRegressed,
		Err: fmt.Errorf("%w: %s: partition %s: part %s ends at record %d, but the position is record %d",
			checkpoint.ErrRegressed, w.options.Sink, w.claim.Partition.ID, beyond, last, position),
		Hint: fmt.Sprintf("set the position of this partition to record %d if the parts are right, or move the parts from record %d on away", last+1, position),
	}
}

func (w *writer) isCovered(r connectors.Range) bool {
	return slices.ContainsFunc(w.covered, func(c connectors.Range) bool { return c.First <= r.First && r.Last <= c.Last })
}

// wrapError adds the route, the partition and the place to an error.
func (w *writer) wrapError(op string, err error) error {
	return w.place.Classify(fmt.Errorf("%s: route %s partition %s: %s in %s: %w", w.options.Sink, w.claim.Route, w.claim.Partition.ID, op, w.place, err))
}
