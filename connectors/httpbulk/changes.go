package httpbulk

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/text/fieldpath"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// changeRequests are what a known service offers for the changes of a table, besides writes and deletes.
type changeRequests struct {
	// merge sets some fields of a document, or creates it. It is nil if the service can't.
	merge *Upsert
	// mergesObjects means that merge also keeps the members that a nested object has lost.
	mergesObjects bool
	// created is in the answer to merge if a document was missing. Without it, mqb has to ask.
	created string
	// readPath is followed by the id of a document. source is the JSON pointer to it in the answer.
	readPath, source string
	// truncate deletes all documents.
	truncate []frame
}

const wholeRowsHint = "set REPLICA IDENTITY FULL on the source table"

// changeKey returns the top-level fields that say where a document is: its id, and those in the name of its index.
func (c *Config) changeKey() (key []string) {
	if c.Delete == nil {
		return nil
	}

	for _, path := range append([]string{c.Delete.IDField}, c.target.fields()...) {
		field := path[:strings.IndexAny(path+".", ".[")]
		if common := fieldpath.Common(path); common != nil && strings.IndexAny(path, "$/[") == 0 {
			field = common[0].Name
		}

		if !slices.Contains(key, field) {
			key = append(key, field)
		}
	}

	return key
}

// capturedOperation returns the name of the metadata in operation, if it is that of a SQL database. Other
// messages are whole documents, whatever their operation is called.
func (c *Config) capturedOperation() string {
	for _, name := range []string{"postgres.operation", "mysql.operation"} {
		if strings.Contains(c.Operation, "${metadata:"+name+"}") {
			return name
		}
	}

	return ""
}

// changeOf returns whether message m writes, deletes or truncates.
func (e *encoder) changeOf(batch *message.Batch, m int) (change, error) {
	op := batch.Row(m).Op
	if e.operation == nil {
		if op > message.OpInsert {
			e.warnOfMissingOperation()
		}

		return changeWrite, nil
	}

	e.scratch, _ = e.operation.Append(e.scratch[:0], batch, m, route.RenderOptions{Identity: e.render.Identity})
	operation := bytes.TrimSpace(e.scratch)
	if len(operation) == 0 && op != message.OpRead { // the template names the metadata of another input
		e.scratch = append(e.scratch[:0], op.String()...)
		operation = e.scratch
	}

	isOperation := func(name string) bool { return bytes.EqualFold(operation, []byte(name)) }
	switch isDelete := slices.ContainsFunc(e.config.DeleteValues, isOperation); {
	case isDelete && e.config.Delete == nil:
		return 0, errors.New("the operation deletes a document, but the endpoint has no delete")
	case isDelete:
		return changeDelete, nil
	case !isOperation("truncate"):
		return changeWrite, nil
	case e.config.onTruncate == "ignore":
		return changeNothing, nil
	case e.config.onTruncate == "delete":
		return changeTruncate, nil
	case e.config.dialect == nil:
		return 0, errors.New("a truncated table changes no documents: delete them yourself")
	}

	return 0, cause.Blame(cause.Setup, errors.New("the source table was truncated ("+remedy.SourceTruncated(len(e.config.target.fields()) == 0)+")"))
}

// readEdit returns nil unless message m is a row of a table.
func (e *encoder) readEdit(batch *message.Batch, m int, destination string) (*changes.Edit, error) {
	row := batch.Row(m)
	isRow := row.Table != nil && (row.Op != message.OpRead || row.Table.System != "")
	if e.operation == nil || !isRow && e.settings.Operation == "" {
		return nil, nil
	}

	// A reader refuses a truncate if it has seen several tables, so each index needs its own.
	if e.config.onTruncate != "delete" {
		destination = ""
	}

	reader := e.readers[destination]
	if reader == nil {
		if len(e.readers) == maxReaders {
			clear(e.readers)
		}

		reader = changes.NewReader(e.settings, e.key, e.log)
		e.readers[destination] = reader
	}

	return reader.Read(batch, m)
}

// maxReaders bounds the memory of an output without max_destinations.
const maxReaders = 10_000

// appendUpdate appends an update that changes a key, or that lacks unchanged values.
func (e *encoder) appendUpdate(result *entry, batch *message.Batch, edit *changes.Edit) error {
	m, requests, isPartial := result.index, &e.config.requests, len(edit.Omitted) > 0
	old, moves := e.findOldAddress(batch, *result, edit)

	if isPartial && requests.merge == nil {
		// The request of an unknown service may merge. After a broker, a step may have dropped the column anyway.
		if !edit.MayLackFields && (moves || e.config.dialect != nil) {
			return fmt.Errorf("the update lacks the large, unchanged values of %q, and the output can't keep them (%s)", edit.Omitted, wholeRowsHint)
		}

		e.warn("an update lacks large, unchanged values: they are lost if the service replaces the document", wholeRowsHint)
		isPartial = false
	}

	var hasObjects bool
	e.scratch, hasObjects = appendWithout(e.scratch[:0], batch.Payload(m), edit.Unchanged)

	switch {
	case moves || isPartial && hasObjects && requests.mergesObjects:
		if !isID(e.findID(batch, m)) {
			return fmt.Errorf("the field %s has no id", e.config.Delete.IDField)
		}

		result.change = changeRewrite
		result.rewrite = &rewrite{old: old, isPartial: isPartial, unchanged: slices.Clone(edit.Unchanged), maySwap: edit.MaySwap && !isPartial}
		e.text = append(e.text, e.scratch...)

		return nil
	case isPartial:
		result.change = changeMerge
	}

	return e.appendDocument(result.change, e.scratch, batch, m)
}

// address says where a document is.
type address struct {
	destination string
	id          string // JSON
}

func (e *encoder) addressOf(batch *message.Batch, of entry) address {
	return address{of.destination, e.findID(batch, of.index).Raw}
}

// findOldAddress returns where the document was before an update.
func (e *encoder) findOldAddress(batch *message.Batch, of entry, edit *changes.Edit) (old address, moves bool) {
	present := e.addressOf(batch, of)
	if edit.OldKey == nil {
		return present, false
	}

	before := changes.WithOldKey(batch, of.index, e.key, edit.OldKey)
	id := e.findID(before, 0)
	destination, err := e.destinationOf(before, 0)
	if err != nil || !isID(id) {
		return present, false // the old row was refused
	}

	old = address{destination, id.Raw}

	return old, old != present
}

// appendWithout appends an object without some fields, and reports whether the others have nested objects.
func appendWithout(dst, object []byte, names []string) (_ []byte, hasObjects bool) {
	start := len(dst)
	for members, _ := jsontext.NewMembers(object); members.Next(); {
		var buffer [64]byte
		name := jsontext.AppendUnescaped(buffer[:0], members.Name)
		if !slices.ContainsFunc(names, func(other string) bool { return other == string(name) }) {
			dst, hasObjects = appendMember(dst, members.Name, members.Value), hasObjects || members.Value[0] == '{'
		}
	}

	return jsontext.CloseObject(dst, start), hasObjects
}

func appendMember(dst, name, value []byte) []byte {
	return append(append(append(append(dst, `,"`...), name...), `":`...), value...)
}

func (e *encoder) warnOfMissingOperation() {
	if e.operation == nil && e.config.dialect != nil {
		e.warn("the output may differ from a fresh copy: it writes each change as a whole document, so deletes don't delete, and updates can lose large values",
			`set operation, such as "${metadata:postgres.operation}"`)
	}
}

// warn logs each problem once in a run.
func (e *encoder) warn(problem, hint string) {
	if !e.warned[problem] {
		e.warned[problem] = true
		e.log.Warn(problem, "hint", hint)
	}
}
