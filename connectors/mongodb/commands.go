package mongodb

import (
	"context"
	"errors"
	"strconv"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	dial "github.com/mqbridge/mqb/internal/db/mongodb"
)

// Limits of one command. It is a document itself, so it may have 16 MiB.
const (
	commandBytes = 12 << 20
	commandRows  = 100_000
)

// verb is a write command, with the name of its list of statements.
type verb struct{ name, list string }

var (
	verbInsert = verb{"insert", "documents"}
	verbUpdate = verb{"update", "updates"}
	verbDelete = verb{"delete", "deletes"}
)

// outcome is what happened to the statements of a command, by their row.
type outcome struct {
	// faults are the refusals, with the row as Index.
	faults   []mongo.WriteError
	upserted []int
}

// runWrites sends a statement for each row. With ordered, it stops after the first refusal.
//
// It builds the commands itself, because the driver encodes each document again.
func (a *applier) runWrites(ctx context.Context, v verb, rows []int, ordered bool, appendStatement func(dst []byte, row int) []byte) (out outcome, err error) {
	coll, command := a.coll, a.docs.command
	defer func() { a.docs.command = command }()

	for len(rows) > 0 && (!ordered || len(out.faults) == 0) {
		var list, n int
		command, list = beginCommand(command[:0], v, coll.Name(), ordered, mongo.SessionFromContext(ctx) != nil)

		for ; n < len(rows) && n < commandRows; n++ {
			before := len(command)
			command = append(strconv.AppendInt(append(command, byte(bson.TypeEmbeddedDocument)), int64(n), 10), 0)
			if command = appendStatement(command, rows[n]); n > 0 && len(command) > commandBytes {
				command = command[:before]
				break
			}
		}

		command = endDocument(endDocument(command, list), 0)

		reply, err := coll.Database().RunCommand(ctx, bson.Raw(command)).Raw()
		if write, ok := errors.AsType[mongo.WriteException](err); ok && write.WriteConcernError == nil {
			reply = write.Raw
			for _, fault := range write.WriteErrors {
				fault.Index = rows[fault.Index]
				out.faults = append(out.faults, fault)
			}
		} else if err != nil {
			return out, err
		}

		upserted, _ := reply.Lookup("upserted").ArrayOK()
		for e := range dial.FieldsOf(upserted) {
			out.upserted = append(out.upserted, rows[valueOf(e).Document().Lookup("index").AsInt64()])
		}

		rows = rows[n:]
	}

	return out, nil
}

// beginCommand begins a command and its list. A transaction has a write concern of its own.
func beginCommand(dst []byte, v verb, collection string, ordered, inTransaction bool) (out []byte, list int) {
	dst = appendText(appendHeader(append(dst, 0, 0, 0, 0), bson.TypeString, v.name), []byte(collection))
	dst = appendFlag(dst, "ordered", ordered)
	if !inTransaction {
		var concern int
		dst, concern = beginDocument(dst, bson.TypeEmbeddedDocument, "writeConcern")
		dst = appendText(appendHeader(dst, bson.TypeString, "w"), []byte("majority"))
		dst = endDocument(appendFlag(dst, "j", true), concern)
	}

	return beginDocument(dst, bson.TypeArray, v.list)
}

func appendFlag(dst []byte, name string, value bool) []byte {
	return appendBool(appendHeader(dst, bson.TypeBoolean, name), value)
}

// allDocuments is the filter without a condition.
var allDocuments = bson.Raw{5, 0, 0, 0, 0}

// appendDelete appends the statement that deletes all documents of a filter.
func appendDelete(dst, filter []byte) []byte {
	start := len(dst)
	dst = appendDocumentField(append(dst, 0, 0, 0, 0), "q", filter)
	return endDocument(append(appendHeader(dst, bson.TypeInt32, "limit"), 0, 0, 0, 0), start)
}

// appendMark appends the statement that sets a field to true in all documents of a filter.
func appendMark(dst, filter []byte, field string) []byte {
	start := len(dst)
	dst = appendDocumentField(append(dst, 0, 0, 0, 0), "q", filter)
	dst, update := beginDocument(dst, bson.TypeEmbeddedDocument, "u")
	dst, set := beginDocument(dst, bson.TypeEmbeddedDocument, "$set")
	dst = endDocument(endDocument(appendFlag(dst, field, true), set), update)
	return endDocument(appendFlag(dst, "multi", true), start)
}

// appendUpsert appends the statement that replaces or inserts a document.
func appendUpsert(dst, filter, doc []byte) []byte {
	return appendReplace(dst, filter, doc, false, true)
}

// appendReplace appends the statement that replaces a document. With merges, the fields that doc
// lacks stay. It doesn't use $set, which would take a name with a dot for a path.
func appendReplace(dst, filter, doc []byte, merges, mayInsert bool) []byte {
	start := len(dst)
	dst = appendFlag(appendDocumentField(append(dst, 0, 0, 0, 0), "q", filter), "upsert", mayInsert)
	if !merges && !needsPipeline(doc) {
		return endDocument(appendDocumentField(dst, "u", doc), start)
	}

	dst, pipeline := beginDocument(dst, bson.TypeArray, "u")
	dst, stage := beginDocument(dst, bson.TypeEmbeddedDocument, "0")
	dst, root := beginDocument(dst, bson.TypeEmbeddedDocument, "$replaceWith")
	dst = appendReplacement(dst, doc, merges)

	return endDocument(endDocument(endDocument(endDocument(dst, root), stage), pipeline), start)
}

// appendReplacement appends the operator of a pipeline that gives the new document.
func appendReplacement(dst, doc []byte, merges bool) []byte {
	if !merges {
		return appendDocumentField(dst, "$literal", doc)
	}

	dst, objects := beginDocument(dst, bson.TypeArray, "$mergeObjects")
	dst = appendText(appendHeader(dst, bson.TypeString, "0"), []byte("$$ROOT"))
	dst, literal := beginDocument(dst, bson.TypeEmbeddedDocument, "1")

	return endDocument(endDocument(appendDocumentField(dst, "$literal", doc), literal), objects)
}
