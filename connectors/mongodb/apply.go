package mongodb

import (
	"context"
	"errors"
	"hash/maphash"
	"math"
	"slices"
	"strconv"
	"sync"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	dial "github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/rows/displaced"
)

// applier applies the rows of one write or one transaction to a collection, in their order.
type applier struct {
	sink *sink
	coll *mongo.Collection
	docs *documents
	// inTransaction: the first refusal ends the work, since it ends the transaction.
	inTransaction bool
	// expectsExisting: documents are not inserted on trial, because an existing one ends the transaction.
	expectsExisting bool
	displaced       *displaced.Rows
	rivals          *sync.Map // see firstRival; nil in a transaction
	// warnOfPart reports that a document was stored without its unchanged fields.
	warnOfPart func()

	// refused has the row as Index. existed are the rows of actionInsert whose _id exists.
	refused connectors.RowsError
	existed []int
	scratch []byte // see guarded
}

var (
	// errRefused and errExists end a transaction. After errExists, repeat it with expectsExisting.
	errRefused = errors.New("the server refused a document")
	errExists  = errors.New("a document exists")
)

func (a *applier) apply(ctx context.Context, rows []int) (err error) {
	for len(rows) > 0 && err == nil {
		n := 1
		switch first := a.docs.rows[rows[0]].action; {
		case first == actionInsert:
			n = a.countLeading(rows, func(next action) bool { return next == actionInsert })
			err = a.insert(ctx, rows[:n])
		case first == actionRewrite:
			err = a.rewrite(ctx, rows[0])
		case first == actionDeleteAll:
			err = a.deleteAll(ctx, rows[0])
		case first == actionMarkAll:
			err = a.update(ctx, rows[:1])
		case first != actionSkip:
			n = a.countIndependent(rows)
			err = a.deleteAndUpdate(ctx, rows[:n])
		}

		rows = rows[n:]
	}

	return err
}

func (a *applier) countLeading(rows []int, isPart func(action) bool) int {
	if n := slices.IndexFunc(rows, func(row int) bool { return !isPart(a.docs.rows[row].action) }); n >= 0 {
		return n
	}

	return len(rows)
}

// countIndependent counts the first rows whose deletes may go before their updates. This needs two
// commands, however they alternate.
func (a *applier) countIndependent(rows []int) int {
	var seed maphash.Seed
	var written map[uint64]bool // nil until the first delete

	for n, row := range rows {
		switch a.docs.rows[row].action {
		case actionInsert, actionRewrite, actionDeleteAll, actionMarkAll:
			return n
		case actionSkip:
		case actionDelete:
			if written == nil {
				seed, written = maphash.MakeSeed(), map[uint64]bool{}
				for _, earlier := range rows[:n] {
					if a.docs.rows[earlier].action != actionSkip {
						written[maphash.Bytes(seed, a.docs.filter(earlier))] = true
					}
				}
			}

			if written[maphash.Bytes(seed, a.docs.filter(row))] {
				return n
			}
		default:
			if written != nil {
				written[maphash.Bytes(seed, a.docs.filter(row))] = true
			}
		}
	}

	return len(rows)
}

func (a *applier) deleteAndUpdate(ctx context.Context, rows []int) error {
	var deletes []int
	updates := make([]int, 0, len(rows))
	for _, row := range rows {
		switch edit := &a.docs.rows[row].edit; edit.action {
		case actionSkip:
		case actionDelete, actionMark:
			switch _, isDisplaced, err := a.displaced.Take(a.coll.Name(), edit.transaction, a.docs.filter(row)); {
			case err != nil:
				return err
			case isDisplaced: // the document that has its key now is another one
			case edit.action == actionDelete:
				deletes = append(deletes, row)
			default:
				updates = append(updates, row)
			}
		default:
			updates = append(updates, row)
		}
	}

	if _, err := a.runOrdered(ctx, verbDelete, deletes, func(dst []byte, row int) []byte { return appendDelete(dst, a.guarded(a.docs.filter(row), row)) }); err != nil {
		return err
	}

	if !a.expectsExisting && a.countLeading(updates, func(next action) bool { return next == actionPut }) == len(updates) {
		out, err := a.runWrites(ctx, verbInsert, updates, true, a.appendDocument)
		if err != nil || len(out.faults) == 0 {
			return err
		}

		if a.inTransaction {
			return errExists // the update tells whether that was the reason
		}

		updates = updates[slices.Index(updates, out.faults[0].Index):]
	}

	return a.update(ctx, updates)
}

func (a *applier) appendDocument(dst []byte, row int) []byte { return append(dst, a.docs.at(row)...) }

func (a *applier) update(ctx context.Context, rows []int) error {
	upserted, err := a.runOrdered(ctx, verbUpdate, rows, func(dst []byte, row int) []byte {
		switch action := a.docs.rows[row].action; action {
		case actionMark:
			return appendMark(dst, a.guarded(a.docs.filter(row), row), a.sink.config.DeletedColumn)
		case actionMarkAll:
			return appendMark(dst, a.guarded(allDocuments, row), a.sink.config.DeletedColumn)
		default:
			if versions := a.sink.versions; versions != nil {
				return versions.appendUpsert(dst, a.docs.filter(row), a.docs.at(row), action == actionMerge, !a.docs.rows[row].onlyUpdates)
			}

			return appendReplace(dst, a.docs.filter(row), a.docs.at(row), action == actionMerge, !a.docs.rows[row].onlyUpdates)
		}
	})
	if err != nil {
		return err
	}

	if at := slices.IndexFunc(upserted, func(row int) bool { return a.docs.rows[row].needsOld }); at >= 0 {
		return a.lacksOld(upserted[at])
	}

	return nil
}

// lacksOld handles an update with only a part of a document that the collection doesn't have. Without
// transactions or after a broker this is not an error, because the update may be a repeat, and a later change
// has deleted the document.
func (a *applier) lacksOld(row int) error {
	if !a.inTransaction || a.docs.rows[row].isRelayed {
		a.warnOfPart()
		return nil
	}

	a.refused.Add(row, a.sink.dataError(changes.ErrNoRow))
	return errRefused
}

func (a *applier) deleteAll(ctx context.Context, row int) error {
	_, err := a.runOrdered(ctx, verbDelete, []int{row}, func(dst []byte, _ int) []byte { return appendDelete(dst, a.guarded(allDocuments, row)) })
	if err != nil && a.inTransaction && (errors.Is(err, context.DeadlineExceeded) || dial.HasCode(err, codeTransactionExpired, codeTransactionTooLarge)) {
		return &connectors.Error{Class: connectors.ClassRetryable, Err: err, Hint: remedy.TruncateTooLarge()}
	}

	return err
}

// runOrdered runs statements one after the other, and continues after those that the server refuses.
func (a *applier) runOrdered(ctx context.Context, v verb, rows []int, appendStatement func([]byte, int) []byte) (upserted []int, err error) {
	for len(rows) > 0 {
		out, err := a.runWrites(ctx, v, rows, true, appendStatement)
		upserted = append(upserted, out.upserted...)
		if err != nil || len(out.faults) == 0 {
			return upserted, err
		}

		if err := a.refuse(out.faults[0]); err != nil {
			return nil, err
		}

		rows = rows[slices.Index(rows, out.faults[0].Index)+1:]
	}

	return upserted, nil
}

// refuse notes the refusal of a change. A transient one ends the write, so that no later change overtakes it.
func (a *applier) refuse(fault mongo.WriteError) error {
	if slices.Contains(passing, fault.Code) || fault.Code == codeTransactionExpired || fault.Code == codeTransactionTooLarge {
		return fault
	}

	err := a.sink.rowError(fault)
	if fault.Code == codeImmutableField {
		err = &connectors.Error{Class: connectors.ClassData, Err: fault, Hint: "the document with this key has another _id; delete it, or remove _id from the payload"}
	} else if fault.Code == codeConversionFailure && a.sink.versions != nil {
		err = a.sink.dataError(a.sink.versions.otherTypeError())
	}

	if a.refused.Add(fault.Index, err); a.inTransaction {
		return errRefused
	}

	return nil
}

// insert inserts the documents whose _id doesn't exist.
func (a *applier) insert(ctx context.Context, rows []int) (err error) {
	if a.expectsExisting {
		if rows, err = a.withoutExisting(ctx, rows); err != nil {
			return err
		}
	}

	out, err := a.runWrites(ctx, verbInsert, rows, a.inTransaction, a.appendDocument)
	if err != nil {
		return err
	}

	for _, fault := range out.faults {
		if isRepeatedID(fault) {
			a.existed, err = append(a.existed, fault.Index), errExists
		} else {
			a.refused.Add(fault.Index, a.sink.rowError(fault))
			err = errRefused
		}
	}

	if a.inTransaction {
		return err
	}

	return nil
}

// withoutExisting leaves out rows whose _id exists, or is that of an earlier row.
func (a *applier) withoutExisting(ctx context.Context, rows []int) ([]int, error) {
	ids := lists.Map(rows, func(row int) bson.RawValue { return idOf(a.docs.at(row)) })

	known, err := findExisting(ctx, a.coll, "_id", ids)
	if err != nil {
		return nil, err
	}

	return slices.DeleteFunc(slices.Clone(rows), func(row int) bool {
		id := comparableID(idOf(a.docs.at(row)))
		exists := known[id]
		known[id] = true
		return exists
	}), nil
}

// findExisting returns those of ids that a collection has in a field, by their comparableID.
func findExisting(ctx context.Context, coll *mongo.Collection, field string, ids []bson.RawValue) (map[string]bool, error) {
	known := map[string]bool{}
	for chunk := range slices.Chunk(ids, 10_000) {
		cursor, err := coll.Find(ctx, bson.D{{Key: field, Value: bson.D{{Key: "$in", Value: chunk}}}}, options.Find().SetProjection(bson.D{{Key: field, Value: 1}}))
		if err != nil {
			return nil, err
		}

		for cursor.Next(ctx) {
			known[comparableID(cursor.Current.Lookup(field))] = true
		}

		if err := errors.Join(cursor.Err(), cursor.Close(ctx)); err != nil {
			return nil, err
		}
	}

	return known, nil
}

// comparableID returns the same text for equal ids. The server compares numbers by value. If
// it finds other ids equal, the insert fails and skips their rows one by one.
func comparableID(id bson.RawValue) string {
	switch id.Type {
	case bson.TypeInt32:
		return strconv.FormatInt(int64(id.Int32()), 10)
	case bson.TypeInt64:
		return strconv.FormatInt(id.Int64(), 10)
	case bson.TypeDouble:
		if f := id.Double(); f == math.Trunc(f) {
			return strconv.FormatFloat(f, 'f', -1, 64)
		}
	}

	return string(append([]byte{byte(id.Type)}, id.Value...))
}
