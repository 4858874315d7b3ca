package parts

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/folders"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/message"
)

// setWriter is the PartWriter for folders and for formats with a schema. It writes a set of parts for each
// range, and promises their receipt (see doc.go).
type setWriter struct {
	*inventory
	tree    FolderPlace    // the same place
	namer   *folders.Namer // nil without folders
	maxOpen int
	// isUnrepeatable means that another owner may get other messages for the same range.
	isUnrepeatable bool
	// unfinished is a covered range whose set lacks parts, or nil.
	unfinished *connectors.Range
	spools     atomic.Int64

	// staging lets Close wait for the staging goroutine.
	staging sync.Mutex
	schema  []byte // before the open set
	encoder typed.FileEncoder
	open    *partSet
	// twin is an earlier set with the messages of the open one, which has lost some of its parts.
	twin              *receipt
	hasWarned, closed bool

	// Only the publishing goroutine uses these. published is the previous set, if this run promised it.
	published           *checkpoint.Intent
	hasWarnedOfDeletion bool

	sealed sync.Map // *partSet by the name of its receipt
}

var _ connectors.PartSetWriter = (*setWriter)(nil)

func openSetWriter(ctx context.Context, known *inventory) (connectors.PartWriter, error) {
	tree, ok := known.place.(FolderPlace)
	if !ok {
		return nil, connectors.Permanent(fmt.Errorf("%s: %s has no folders", known.options.Sink, known.place), "use a text format, without folders")
	}

	layout, err := folders.Compile(known.options.folderConfig())
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("%s: %w", known.options.Sink, err), "")
	}

	w := &setWriter{inventory: known, tree: tree, maxOpen: 1}
	if layout != nil {
		w.namer, w.maxOpen = layout.NewNamer(w.claim.Log), layout.MaxOpen
	}

	w.Begin(w.claim.Record.Schema, false)
	if err := w.finishAdoptedSet(ctx); err != nil {
		return nil, err
	}

	return w, nil
}

// Begin implements connectors.PartSetWriter.
func (w *setWriter) Begin(schema []byte, varies bool) {
	w.schema, w.isUnrepeatable = schema, varies || w.isChanging || w.claim.Spec.InputCapabilities().Mutable
}

// Schema implements connectors.PartSetWriter.
func (w *setWriter) Schema() []byte { return w.schema }

// Stage implements connectors.PartSetWriter.
func (w *setWriter) Stage(ctx context.Context, batch *message.Batch, i, j int) error {
	if err := ctx.Err(); err != nil || i >= j {
		return err
	}

	w.staging.Lock()
	defer w.staging.Unlock()
	if err := w.openSet(); err != nil {
		return err
	}

	for i < j {
		n, err := w.stageSome(batch, i, j)
		if i += n; err == nil {
			continue
		}

		if refusal, ok := errors.AsType[*typed.RecordError](err); ok {
			return &connectors.RowsError{Rows: []connectors.RowError{{Index: i, Err: refusal.Err}}}
		}

		w.discardSet()
		return w.wrapError("write part", err)
	}

	hook.At("part.staged")
	return nil
}

func (w *setWriter) stageSome(batch *message.Batch, i, j int) (n int, err error) {
	var folder []byte
	if w.namer != nil {
		if folder, err = w.namer.Folder(batch, i); err != nil {
			return 0, &typed.RecordError{Err: err}
		}

		j = i + 1
	}

	n, err = w.open.add(folder, batch, i, j)
	if n > 0 && folder != nil {
		w.content.addField(folder)
	}

	w.content.addMessages(batch, i, i+n)
	return n, err
}

func (w *setWriter) openSet() (err error) {
	switch {
	case w.closed:
		return os.ErrClosed
	case w.open != nil:
		return nil
	case w.encoder == nil:
		if w.encoder, err = w.newFileEncoder(); err != nil {
			return err
		}
	}

	file, err := w.newSpool()
	if err != nil {
		return w.wrapError("create spool", err)
	}

	w.open = &partSet{scratch: newScratch(file, w.options.Keys != nil), encoder: w.encoder, maxOpen: w.maxOpen, open: map[string]*setPart{}}
	w.twin = nil
	w.expectEarlier()
	w.content.startPart()
	return nil
}

func (w *setWriter) newSpool() (*os.File, error) {
	return w.createSpool(int(w.spools.Add(1)))
}

// OpenPart implements connectors.PartWriter. The bytes are those of the payloads.
func (w *setWriter) OpenPart() (records, bytes int64) {
	w.staging.Lock()
	defer w.staging.Unlock()
	if w.open == nil {
		return 0, 0
	}

	return w.open.records, w.open.bytes
}

// IsFull implements connectors.PartSetWriter.
func (w *setWriter) IsFull() bool {
	w.staging.Lock()
	defer w.staging.Unlock()

	return w.open != nil && len(w.open.parts) > max(w.maxOpen, folders.DefaultMaxOpen)
}

// Seal implements connectors.PartWriter.
func (w *setWriter) Seal(_ context.Context, from, end message.Position, name string) (checkpoint.Intent, error) {
	first, last, err := w.recordRange(from, end)
	if err != nil {
		return checkpoint.Intent{}, err
	}

	span := connectors.Range{First: first, Last: last}
	if name == "" {
		name = w.nameIn(receiptFolder, span, w.options.layoutMark()+receiptExtension)
	} else if !isReceipt(name) {
		return checkpoint.Intent{}, w.otherKindError(name)
	}

	w.staging.Lock()
	defer w.staging.Unlock()
	if err := w.endSet(); err != nil {
		return checkpoint.Intent{}, err
	}

	set := w.open
	set.receipt, w.open = w.newReceipt(set, name, span), nil
	if old, ok := w.sealed.Swap(name, set); ok {
		removeFile(old.(*partSet).scratch.file)
	}

	hook.At("part.sealed")
	return checkpoint.Intent{
		From: from, End: end, First: first, Last: last, Name: name, ID: w.id,
		Records: set.records, Bytes: set.scratch.size, Digest: set.receipt.Digest,
	}, nil
}

// endSet completes the parts of the open set, and keeps their schema for the next one.
func (w *setWriter) endSet() error {
	if err := w.openSet(); err != nil {
		return err
	}

	if err := w.open.endParts(); err != nil {
		w.discardSet()
		return w.wrapError("write part", err)
	}

	if w.open.hasOverflowed && !w.hasWarned && w.claim.Log != nil {
		w.hasWarned = true
		w.claim.Log.Warn(fmt.Sprintf("parts end early, because their records go to more than %d folders (use fewer folders, sort the input, or raise max_open_parts)", w.maxOpen), logging.Surprise)
	}

	w.schema = w.encoder.State()
	return nil
}

// digestsOf returns the digest of a set for each of contentHash.sums.
func (w *setWriter) digestsOf(set *partSet) (digests []string) {
	for _, sum := range w.content.sums() {
		hash := sha256.New()
		fmt.Fprintln(hash, sum, w.options.Extension())
		for _, part := range set.parts {
			fmt.Fprintln(hash, part.folder, part.round, part.records)
		}

		digests = append(digests, formatSum(hash))
	}

	return digests
}

// newReceipt names the parts of a set after its digest. So a part with such a name has the right records,
// whichever run or route has created it.
func (w *setWriter) newReceipt(set *partSet, name string, span connectors.Range) *receipt {
	digests := w.digestsOf(set)
	made := &receipt{V: manifestFormat, Digest: w.hideDigest(w.key, name, digests[0]), Content: w.contentLabel()}
	for _, promise := range w.claim.Record.Intents {
		if promise.Name == name && w.matchesAny(promise.Digest, digests) {
			made.Digest = promise.Digest // it may be from an older release
		}
	}

	if twin := w.twin; twin != nil {
		if w.matchesAny(twin.Digest, digests) && len(twin.Parts) == len(set.parts) {
			made.Digest, made.Parts = twin.Digest, twin.Parts // they may be from another key and another day
			return made
		}

		w.warnOfDifference(name)
	}

	extension := w.options.Extension()
	if w.isGuest && w.namer == nil { // an owner doesn't look into the folders of records
		extension = guestMark + extension
	}

	today := time.Now().UTC().Format(w.options.DateLayout)
	for _, part := range set.parts {
		mark := setMark(made.Digest, part.folder, part.round)
		made.Parts = append(made.Parts, today+part.folder+partName(w.nameStem(), span.First, span.Last, mark+extension))
	}

	return made
}

// Abort implements connectors.PartWriter.
func (w *setWriter) Abort() error {
	w.staging.Lock()
	defer w.staging.Unlock()

	w.discardSet()
	return nil
}

// discardSet drops the encoder too, because its state may have advanced inside the set.
func (w *setWriter) discardSet() {
	if w.encoder != nil {
		w.encoder.Discard()
	}

	if w.open != nil {
		removeFile(w.open.scratch.file)
	}

	w.encoder, w.open = nil, nil
}

// Close implements connectors.Writer.
func (w *setWriter) Close() error {
	w.staging.Lock()
	defer w.staging.Unlock()

	w.closed = true
	w.discardSet()
	for _, set := range w.sealed.Range {
		removeFile(set.(*partSet).scratch.file)
	}

	w.sealed.Clear()
	return nil
}
