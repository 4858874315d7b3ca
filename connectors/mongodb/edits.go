package mongodb

import (
	"errors"
	"fmt"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/connectors/changes"
	dial "github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/rows/displaced"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// action is what an output does with a message.
type action uint8

const (
	// actionInsert inserts the document unless its _id exists.
	actionInsert action = iota
	// actionPut is actionReplace for a document that is probably new. Inserting is faster.
	actionPut
	// actionReplace replaces or inserts the document, and actionMerge sets its fields or inserts it.
	actionReplace
	actionMerge
	// actionRewrite reads the old document first: to give it another key, to merge into an envelope, or to see its mark.
	actionRewrite
	actionDelete
	actionMark
	actionDeleteAll
	actionMarkAll
	actionSkip
)

// edit says how to apply a document. In the buffer, its filter and its old filter follow the document.
type edit struct {
	action            action
	filterEnd, oldEnd int
	// keepsMissing: the document may lack fields, which keep their value. With needsOld, it does lack some.
	keepsMissing, needsOld bool
	// isRelayed: it came through a broker, which may have repeated it.
	isRelayed bool
	// maySwap is changes.Edit.MaySwap.
	maySwap     bool
	transaction displaced.Transaction
	// onlyUpdates is changes.Edit.OnlyUpdates.
	onlyUpdates bool
	// guard selects the documents that the edit may remove or move. nil selects all.
	guard bson.Raw
}

// filter selects the document with the key of a row.
func (d *documents) filter(i int) bson.Raw { return d.buf[d.rows[i].end:d.rows[i].filterEnd] }

// oldFilter selects the document with the key that a row had before actionRewrite.
func (d *documents) oldFilter(i int) bson.Raw { return d.buf[d.rows[i].filterEnd:d.rows[i].oldEnd] }

// changeKey returns the fields of a payload that identify its document. It returns nil if each change is
// one more document.
func (c *Config) changeKey() []string {
	switch {
	case c.ReportOutcome || c.answers() || c.onlyInserts:
		return nil
	case c.Key != nil:
		return *c.Key
	case c.hasIDTemplate():
		return templateKey(c.IDField)
	case c.IDField != "":
		return []string{c.IDField}
	case c.Format == formatRaw:
		return []string{"_id"}
	}

	return nil
}

// templateKey returns the fields of a template that names a row. Other tokens, such as mqb.id, may
// differ between the changes of one row.
func templateKey(text string) (key []string) {
	template, err := route.CompileTemplate(text)
	if err != nil {
		return nil
	}

	for _, token := range template.Tokens() {
		switch {
		case token.IsTopLevel():
			key = append(key, token.FirstMember())
		case token.Namespace == "payload":
			key = append(key, token.Selector)
		case token.Namespace == "metadata" && token.Selector == metaDocumentID:
			key = append(key, "_id")
		case token.Namespace != "env":
			return nil
		}
	}

	return key
}

// hasChangeSettings reports whether the user has said that all messages are rows or changes.
func (c *Config) hasChangeSettings() bool {
	return c.Key != nil || c.Version != "" || c.Operation != "" || c.Marks() || c.OnDelete == "ignore" || c.OnTruncate == "ignore"
}

// hasKey reports whether message i identifies its document. Without key and id_field, that needs an _id.
func (e *encoder) hasKey(batch *message.Batch, i int, isObject bool) bool {
	if e.changes == nil || e.config.hasChangeSettings() || e.config.IDField != "" {
		return e.changes != nil
	}

	if table := batch.Row(i).Table; table != nil && table.Index("_id") >= 0 {
		return true
	}

	if !isObject {
		return false
	}

	_, end := jsontext.FindMember(batch.Payload(i), "_id")
	return end > 0
}

// isRow reports whether a message replaces the document with its key. Other messages are only inserted.
func (e *encoder) isRow(row message.Row) bool {
	return row.Op != message.OpRead || e.config.hasChangeSettings() || row.Table != nil && row.Table.System != "" && !e.readsQueue
}

// appendEdit appends what it takes to apply message i, and describes that in out.
func (e *encoder) appendEdit(dst []byte, batch *message.Batch, i int, out *span) ([]byte, error) {
	row, payload := batch.Row(i), batch.Payload(i)
	_, problem := jsontext.Check(payload)
	isJSON := problem == jsontext.OK
	isObject := isJSON && payload[jsontext.SkipSpace(payload, 0)] == '{'
	e.fields.use(row)

	// The reader also warns of messages whose metadata says that they are changes.
	var change *changes.Edit
	var err error
	if (e.isRow(row) || batch.MetaLen(i) > 0) && e.hasKey(batch, i, isObject) {
		if change, err = e.changes.Read(batch, i); err != nil {
			return dst, err
		}
	} else if route.IsRemoval(batch, i) {
		out.action, out.end = actionSkip, len(dst)
		return dst, nil
	} else if row.Op > message.OpInsert && e.warnOfLog != nil {
		e.warnOfLog()
	}

	if change == nil || !e.isRow(row) {
		dst, err = e.appendDocument(dst, batch, i, isJSON, isObject)
		out.end = len(dst)
		return dst, err
	}

	if out.action, err = e.actionOf(change); err == nil && e.config.Version != "" {
		out.action, err = versionedAction(out.action, change)
	}

	if err != nil {
		return dst, err
	}

	out.onlyUpdates = change.OnlyUpdates
	if out.action != actionSkip && (change.Action != changes.ActionWrite || change.OldKey != nil) {
		guard := e.guardFor(row.Table)
		if out.guard = guard.filter; !guard.isWhole && e.changes.NeedsWholeGuard(batch, i) {
			out.action = actionSkip
		}
	}

	if out.action == actionDeleteAll || out.action == actionMarkAll || out.action == actionSkip {
		out.end = len(dst)
		return dst, nil
	}

	if !isObject && e.config.Format == formatRaw && e.config.hasChangeSettings() {
		return dst, jsontext.HintAtParse(errors.New("the payload is not a JSON object, so it has no key"), batch.Payload(i))
	}

	if change.Action == changes.ActionWrite {
		e.fields.unchanged = change.Unchanged
		if dst, err = e.appendDocument(dst, batch, i, isJSON, isObject); err != nil {
			return dst, err
		}

		if e.config.Version != "" {
			if err := e.config.checkRecordVersion(dst[out.from:], batch.Payload(i)); err != nil {
				return dst, err
			}
		}

		if out.action == actionPut && needsPipeline(dst[out.from:]) {
			out.action = actionReplace
		}
	}

	out.end = len(dst)
	return e.appendFilters(dst, batch, i, isJSON, change, out)
}

func (e *encoder) actionOf(change *changes.Edit) (action, error) {
	switch change.Action {
	case changes.ActionDelete:
		return actionDelete, nil
	case changes.ActionMark:
		return actionMark, nil
	case changes.ActionDeleteAll:
		return actionDeleteAll, nil
	case changes.ActionMarkAll:
		return actionMarkAll, nil
	case changes.ActionSkip:
		return actionSkip, nil
	}

	lacksFields := len(change.Unchanged) > 0 || change.MayLackFields
	switch format := e.config.Format; {
	case lacksFields && format != formatRaw && format != formatJSON:
		return 0, fmt.Errorf("the update lacks the unchanged fields %q, and format: %s can't keep their values (use format: raw or json)", change.Unchanged, format)
	case change.OldKey != nil || lacksFields && format == formatJSON || len(change.Omitted) > 0 && e.config.Marks():
		return actionRewrite, nil
	case change.KeepsMissing && format == formatRaw:
		return actionMerge, nil
	case change.Op == message.OpUpdate || change.OnlyUpdates:
		return actionReplace, nil
	}

	return actionPut, nil
}

// needsPipeline reports whether only a pipeline stores a document as it is. A replacement can't have
// top-level names with $, and there as in an insert, the server sets an empty timestamp to the time.
func needsPipeline(doc []byte) bool {
	for e := range dial.FieldsOf(doc) {
		if t, i, ok := valueOf(e).TimestampOK(); ok && t == 0 && i == 0 || isDollarName(e.KeyBytes()) {
			return true
		}
	}

	return false
}

// appendFilters appends the filter of a change, and its old filter if it needs one.
func (e *encoder) appendFilters(dst []byte, batch *message.Batch, i int, isJSON bool, change *changes.Edit, out *span) ([]byte, error) {
	dst, err := e.appendFilter(dst, batch, i, isJSON)
	if missing, ok := errors.AsType[missingKeyError](err); ok && change.Op == message.OpDelete {
		return dst, changes.KeylessDeleteError(missing.field)
	} else if err != nil {
		return dst, err
	}

	out.filterEnd = len(dst)
	out.needsOld, out.isRelayed, out.maySwap = len(change.Omitted) > 0 || change.NeedsOldRow, change.MayLackFields, change.MaySwap
	out.keepsMissing = change.KeepsMissing && (e.config.Format == formatRaw || e.config.Format == formatJSON)
	if out.action == actionRewrite || out.action == actionDelete || out.action == actionMark {
		out.transaction = displaced.TransactionOf(e.changes.Transaction(batch, i))
	}

	switch {
	case out.action != actionRewrite:
	case change.OldKey == nil:
		dst = append(dst, dst[out.end:out.filterEnd]...)
	default:
		dst, err = e.appendFilter(dst, changes.WithOldKey(batch, i, e.key, change.OldKey), 0, isJSON)
	}

	out.oldEnd = len(dst)
	return dst, err
}

// appendFilter appends the filter that selects the document of message i.
func (e *encoder) appendFilter(dst []byte, batch *message.Batch, i int, isJSON bool) ([]byte, error) {
	start := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	if e.idTemplate != nil {
		err := e.findID(batch, i, isJSON)
		return endDocument(e.id.appendTo(dst, "_id"), start), err
	}

	for _, field := range e.key {
		if err := e.findKeyField(batch, i, field, isJSON); err != nil {
			return dst, err
		}

		if e.config.Key == nil {
			field = "_id"
		}

		if e.id.typ != bson.TypeEmbeddedDocument && e.id.typ != bson.TypeRegex {
			dst = e.id.appendTo(dst, field)
			continue
		}

		// The server would take such a value for a condition.
		var condition int
		dst, condition = beginDocument(dst, bson.TypeEmbeddedDocument, field)
		dst = endDocument(e.id.appendTo(dst, "$eq"), condition)
	}

	return endDocument(dst, start), nil
}

// missingKeyError says that a payload has no value for a field of the key.
type missingKeyError struct{ setting, field string }

func (e missingKeyError) Error() string {
	if e.setting == "" {
		return "the payload has no _id, so its document can't be found (set key or id_field)"
	}

	return e.setting + ": the payload has no field " + e.field
}

// findKeyField sets e.id to the value of a field that identifies the document.
func (e *encoder) findKeyField(batch *message.Batch, i int, field string, isJSON bool) error {
	var value []byte
	if isJSON {
		start, end := jsontext.FindMember(batch.Payload(i), field)
		value = batch.Payload(i)[start:end]
	}

	setting := ""
	if e.config.Key != nil {
		setting = "key"
	} else if e.config.IDField != "" {
		setting = "id_field"
	}

	// In MongoDB, null is an _id like any other.
	table := batch.Row(i).Table
	takesNull := field == "_id" && (table != nil && table.System == message.SystemMongoDB || table == nil && setting == "")
	switch {
	case len(value) == 0 || value[0] == 'n' && !takesNull:
		return missingKeyError{setting, field}
	case value[0] == '[':
		return fmt.Errorf("the field %s is an array, which can't identify a document", field)
	}

	var err error
	e.name = append(e.name[:0], field...)
	e.id.value, e.id.typ, err = e.fields.appendValue(e.id.value[:0], e.name, value, 1)
	return err
}
