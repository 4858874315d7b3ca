package mongodb

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	dial "github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/rows/displaced"
)

// rewrite applies a row of actionRewrite.
func (a *applier) rewrite(ctx context.Context, row int) error {
	edit, filter, oldFilter := &a.docs.rows[row].edit, a.docs.filter(row), a.docs.oldFilter(row)
	moves := !bytes.Equal(filter, oldFilter)

	// present has the new key. old has the old one, and base the values to keep.
	var old, base bson.Raw
	var wasDisplaced bool
	present, err := a.findOne(ctx, filter)
	if err == nil && moves {
		var taken any
		taken, wasDisplaced, err = a.displaced.Take(a.coll.Name(), edit.transaction, oldFilter)
		base, _ = taken.(bson.Raw)
	}

	if err == nil && moves && !wasDisplaced {
		old, err = a.findOne(ctx, a.guarded(oldFilter, row))
		base = old
	}

	if err != nil {
		return err
	}

	// The server finds keys equal that differ in their bytes, such as 1.0 and 1.00, or texts under a collation.
	isSame := old != nil && present != nil && idOf(old).Equal(idOf(present))
	if isSame {
		present = nil
	}

	// A marked document is that of a deleted row, so it has neither the values of this row nor a change to come.
	isRival := present != nil && !a.isMarked(present)

	// Without transactions, a missing old document may mean that this repeats a move which has displaced another one.
	hasMoved := base != nil || wasDisplaced || moves && !a.inTransaction
	if isRival && hasMoved && edit.maySwap && edit.transaction != 0 {
		a.displaced.Put(a.coll.Name(), edit.transaction, filter, a.firstRival(row, present))
	}

	// In a repeat, the document was moved before, and another row may have its old key now.
	if mayRepeat := edit.isRelayed || !a.inTransaction && !edit.maySwap; base == nil && !wasDisplaced || isRival && mayRepeat {
		base = present
	}

	doc := a.docs.at(row)
	if base != nil && edit.keepsMissing {
		doc = a.keepFields(base, doc)
	}

	// A row that was marked when it left a filter has missed the updates since.
	if edit.needsOld && (base == nil || a.isMarked(base)) {
		if err := a.lacksOld(row); err != nil {
			return err
		}
	}

	if key := a.sink.config.Key; old != nil && present == nil && key != nil && !slices.Contains(*key, "_id") {
		return a.replace(ctx, row, oldFilter, doc) // it keeps its _id
	} else if old == nil {
		return a.replace(ctx, row, filter, doc)
	}

	return a.move(ctx, row, doc, isSame)
}

// rivalKey names a change in all attempts at its write.
type rivalKey struct {
	message     int
	transaction displaced.Transaction
	filter      string
}

// firstRival returns the document that had the new key of a row in the first attempt. That attempt may have
// overwritten it, so that present is the row's own document.
func (a *applier) firstRival(row int, present bson.Raw) any {
	if a.inTransaction {
		return present
	}

	change := &a.docs.rows[row]
	first, _ := a.rivals.LoadOrStore(rivalKey{change.message, change.edit.transaction, string(a.docs.filter(row))}, present)
	return first
}

func (a *applier) isMarked(doc bson.Raw) bool {
	if !a.sink.config.Marks() {
		return false
	}

	isMarked, _ := doc.Lookup(a.sink.config.DeletedColumn).BooleanOK()
	return isMarked
}

// move deletes the document with the old key of a row, and stores doc. isSame means that both keys select
// the same document, so a delete after the write would remove doc.
func (a *applier) move(ctx context.Context, row int, doc bson.Raw, isSame bool) error {
	rows, filter := []int{row}, a.docs.filter(row)
	deleteOld := func() error {
		_, err := a.runOrdered(ctx, verbDelete, rows, func(dst []byte, _ int) []byte { return appendDelete(dst, a.docs.oldFilter(row)) })
		return err
	}

	// Without a transaction, a crash after the delete would lose the fields that only the old document has.
	// So the delete goes first only if that document is in the way, as in a second unique index.
	if !a.inTransaction && !isSame {
		out, err := a.runWrites(ctx, verbUpdate, rows, true, func(dst []byte, _ int) []byte { return appendUpsert(dst, filter, doc) })
		switch {
		case err != nil:
			return err
		case len(out.faults) == 0:
			return deleteOld()
		case out.faults[0].Code != dial.CodeDuplicateKey && out.faults[0].Code != codeImmutableField:
			return a.refuse(out.faults[0])
		}
	}

	refusals := len(a.refused.Rows)
	if err := deleteOld(); err != nil || len(a.refused.Rows) > refusals {
		return err
	}

	return a.replace(ctx, row, filter, doc)
}

func (a *applier) replace(ctx context.Context, row int, filter, doc bson.Raw) error {
	_, err := a.runOrdered(ctx, verbUpdate, []int{row}, func(dst []byte, _ int) []byte { return appendUpsert(dst, filter, doc) })
	return err
}

// findOne returns nil if there is no such document.
func (a *applier) findOne(ctx context.Context, filter bson.Raw) (bson.Raw, error) {
	doc, err := a.coll.FindOne(ctx, filter).Raw()
	if errors.Is(err, mongo.ErrNoDocuments) {
		return nil, nil
	}

	return doc, err
}

// keepFields returns doc with the fields of its payload that only base has.
func (a *applier) keepFields(base, doc bson.Raw) bson.Raw {
	if a.sink.config.Format == formatRaw {
		if doc.Lookup("_id").IsZero() {
			base = withoutFields(base, "_id")
		}

		return mergeFields(base, doc)
	}

	before, wasObject := base.Lookup(fieldPayload).DocumentOK()
	after, isObject := doc.Lookup(fieldPayload).DocumentOK()
	if !wasObject || !isObject {
		return doc
	}

	return mergeFields(doc, endDocument(appendDocumentField(make([]byte, 4), fieldPayload, mergeFields(before, after)), 0))
}

// mergeFields is $mergeObjects: the fields of base with the values of doc, and then the other fields of doc.
func mergeFields(base, doc bson.Raw) bson.Raw {
	out := make([]byte, 4, len(base)+len(doc))
	for e := range dial.FieldsOf(base) {
		if value, err := doc.LookupErr(e.Key()); err == nil {
			out = append(appendHeader(out, value.Type, e.Key()), value.Value...)
		} else {
			out = append(out, e...)
		}
	}

	for e := range dial.FieldsOf(doc) {
		if base.Lookup(e.Key()).IsZero() {
			out = append(out, e...)
		}
	}

	return endDocument(out, 0)
}
