package httpbulk

import (
	"bytes"
	"cmp"
	"context"
	"net/http"
	"slices"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/rows/displaced"
	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// rewrite is an update that needs several requests: it moves a document, or takes values from the stored one.
type rewrite struct {
	old       address
	isPartial bool
	// unchanged names the values that it lacks. It is empty after a broker, where steps may have renamed them.
	unchanged []string
	maySwap   bool // see changes.Edit
}

// sendRewrite applies entry n.
func (w *writer) sendRewrite(ctx context.Context, n int) error {
	update := w.entries[n]
	if update.rewrite.isPartial {
		return w.rewritePart(ctx, n)
	}

	old, present := update.rewrite.old, w.encoder.addressOf(w.batch, update)
	transaction := w.transactionOf(update)

	var occupant []byte
	var err error
	if update.rewrite.maySwap && old.id != present.id && transaction != 0 && w.config.requests.readPath != "" {
		occupant, err = w.readDocument(ctx, present)
	}

	// The write is last, or a retry would take its document for that of another row.
	if err == nil && !w.displaced.MayHave(old.destination, transaction, []byte(old.id)) {
		err = w.deleteDocument(ctx, n, old)
	}

	if err == nil {
		err = w.writeDocument(ctx, n, w.encoder.text[update.from:update.to])
	}

	if err == nil {
		err = w.forgetDisplaced(update, old)
	}

	if err == nil && occupant != nil {
		w.displaced.Put(present.destination, transaction, []byte(present.id), nil)
	}

	return err
}

func (w *writer) transactionOf(e entry) displaced.Transaction {
	return displaced.TransactionOf(changes.TransactionOf(w.batch, e.index))
}

// forgetDisplaced follows the change of a row that may have lost its address to another row.
func (w *writer) forgetDisplaced(e entry, old address) error {
	if _, _, err := w.displaced.Take(old.destination, w.transactionOf(e), []byte(old.id)); err != nil {
		return w.wrap(err)
	}

	return nil
}

// deletesDisplaced reports whether an entry deletes a row whose address another row has taken.
func (w *writer) deletesDisplaced(e entry) bool {
	return (e.change == changeDelete || e.change == changeDeleteAlone) && !w.displaced.IsEmpty() &&
		w.displaced.MayHave(e.destination, w.transactionOf(e), []byte(w.encoder.findID(w.batch, e.index).Raw))
}

// rewritePart completes entry n from the stored document. It deletes that one last, so a crash loses no value.
func (w *writer) rewritePart(ctx context.Context, n int) error {
	update := w.entries[n]
	old, present := update.rewrite.old, w.encoder.addressOf(w.batch, update)

	// In a repeat, the document has moved already, and another row may have its old address.
	stored, err := w.readDocument(ctx, present)
	if err == nil && stored == nil && old != present {
		stored, err = w.readDocument(ctx, old)
	}

	if err != nil {
		return err
	}

	document, added := complete(w.encoder.text[update.from:update.to], stored, update.rewrite.unchanged)
	if stored == nil || added < len(update.rewrite.unchanged) {
		w.warnOfPart()
	}

	if err := w.writeDocument(ctx, n, document); err != nil || old == present {
		return err
	}

	return w.deleteDocument(ctx, n, old)
}

// complete adds the named fields of a stored document to a part, or all that it lacks if there are no names.
func complete(part, stored []byte, names []string) (document []byte, added int) {
	document = bytes.Clone(part[:len(part)-1])
	for members, _ := jsontext.NewMembers(stored); members.Next(); {
		name := string(jsontext.AppendUnescaped(nil, members.Name))
		if _, end := jsontext.FindMember(part, name); end == 0 && (len(names) == 0 || slices.Contains(names, name)) {
			document, added = appendMember(document, members.Name, members.Value), added+1
		}
	}

	return append(document, '}'), added
}

const storedInPart = "a document was stored without its large, unchanged values, because the index didn't have them"

// warnOfPart reports an update of a missing document. That is not an error, since the update may be a repeat,
// and a later change has deleted the document.
func (w *writer) warnOfPart() {
	w.encoder.warn(storedInPart, "this is harmless right after a crash; otherwise "+wholeRowsHint+", and copy it again")
}

// maxLookups is how many documents of a request lookForMissing tries, since each takes a round trip.
const maxLookups = 16

// lookForMissing warns if the service lacks a document that entries merge into. A key may allow only writes,
// so an error just ends the search.
func (w *writer) lookForMissing(ctx context.Context, entries []entry) {
	for n := 0; n < min(len(entries), maxLookups) && !w.encoder.warned[storedInPart]; n++ {
		stored, err := w.readDocument(ctx, w.encoder.addressOf(w.batch, entries[n]))
		if err != nil {
			return
		}

		if stored == nil {
			w.warnOfPart()
		}
	}
}

// readDocument returns nil if the service has no such document.
func (w *writer) readDocument(ctx context.Context, from address) ([]byte, error) {
	id := idText(gjson.Parse(from.id))
	if leavesDirectory(id) {
		return nil, batches.HasBadRecord(w.wrap(pathError(id)))
	}

	a, err := w.call(ctx, http.MethodGet, withDestination(w.config.requests.readPath, from.destination)+escapeValue(id), "", nil)
	if err != nil {
		return nil, w.callError("read a document", err)
	}

	switch answer := a.parse(); {
	case a.status == http.StatusNotFound && answer.IsObject():
		return nil, nil
	case !isSuccess(a.status):
		return nil, w.answerError(w.judge(a), a)
	case !answer.IsObject():
		return nil, w.answerError(notUnderstood, a)
	default:
		return []byte(cmp.Or(at(answer, w.config.requests.source).Raw, "{}")), nil
	}
}

// writeDocument writes a document in place of entry n.
func (w *writer) writeDocument(ctx context.Context, n int, document []byte) error {
	start := len(w.encoder.text)
	err := w.encoder.appendDocument(changeWrite, document, w.batch, w.entries[n].index)

	return w.sendAppended(ctx, n, entry{change: changeWrite, destination: w.entries[n].destination, from: start}, err)
}

// deleteDocument deletes a document for entry n.
func (w *writer) deleteDocument(ctx context.Context, n int, old address) error {
	start := len(w.encoder.text)
	change, err := w.encoder.appendID(gjson.Parse(old.id))

	return w.sendAppended(ctx, n, entry{change: change, destination: old.destination, from: start}, err)
}

// sendAppended sends the entry at the end of the encoder's text, unless it is invalid, and removes it there.
func (w *writer) sendAppended(ctx context.Context, n int, last entry, invalid error) error {
	defer func() { w.encoder.text = w.encoder.text[:last.from] }()
	if invalid != nil {
		return batches.HasBadRecord(w.wrap(invalid))
	}

	last.to = len(w.encoder.text)

	return w.sendEntries(ctx, []entry{last}, n)
}
