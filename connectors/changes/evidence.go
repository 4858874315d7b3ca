package changes

import (
	"bytes"
	"slices"
	"strings"
	"unsafe"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// inputOperations is the metadata in which inputs repeat message.Row.Op.
var inputOperations = []string{"postgres.operation", "mysql.operation", "mongodb.operation", "debezium.operation"}

// OpOf returns the operation of message i as the outputs will read it, also after a broker. Without a path,
// no output applies changes, and it returns OpRead.
func OpOf(path *route.ChangePath, batch *message.Batch, i int) message.Op {
	if path == nil {
		return message.OpRead
	}

	op := batch.Row(i).Op
	for _, name := range path.Operations {
		if text, ok := batch.Meta(i, name); ok && op == message.OpRead {
			if op, _ = parseOperation(text); string(text) == "replace" {
				op = message.OpUpdate
			}
		}
	}

	return op
}

// IsPartial reports whether message i is a delete or a truncate that may lack values. A step must not refuse
// it for a field that it can't compute, since the output needs only the key.
func IsPartial(path *route.ChangePath, batch *message.Batch, i int) bool {
	op, table := OpOf(path, batch, i), batch.Row(i).Table
	return op == message.OpTruncate || op == message.OpDelete && (table == nil || !table.FullBefore || route.IsRemoval(batch, i))
}

// evidence tells which values of a change can be trusted at one step.
type evidence struct {
	path    *route.ChangePath
	sources map[route.KeyPart]*route.ValueSource
	systems []systemNames

	// These describe the loaded change. After a broker, row.Table is nil.
	batch     *message.Batch
	index     int
	row       message.Row
	op        message.Op // in the source
	isRemoval bool
	names     systemNames
	hasOldRow bool // all old values are known
	keepsKey  bool // the source's key is certainly unchanged

	old          *message.Batch // see buildOldRow
	buffer, name []byte
}

// systemNames names the metadata of changes from one system.
type systemNames struct {
	metadataNames
	operation string
}

func newEvidence(path *route.ChangePath) evidence {
	e := evidence{path: path, sources: map[route.KeyPart]*route.ValueSource{}, old: message.NewBatch()}
	for _, name := range slices.Concat(path.Operations, inputOperations) {
		e.systems = append(e.systems, systemNames{newMetadataNames(name), name})
	}

	return e
}

// load reports whether message i is about a row that existed before.
func (e *evidence) load(batch *message.Batch, i int) bool {
	if e.op = OpOf(e.path, batch, i); e.op < message.OpUpdate {
		return false
	}

	e.batch, e.index, e.row, e.names = batch, i, batch.Row(i), systemNames{}
	if e.row.Op == message.OpRead {
		e.row.Table = nil // it describes only the format of the message
	}

	original := e.meta(route.RemovalKey)
	if e.isRemoval = original != nil; e.isRemoval {
		e.op, _ = parseOperation(original)
	}

	if at := slices.IndexFunc(e.systems, func(s systemNames) bool { return e.meta(s.operation) != nil }); at >= 0 {
		e.names = e.systems[at]
	}

	// If another branch has written the row, its old values say nothing about the conditions of this one.
	e.hasOldRow = e.row.Table != nil && e.row.Table.FullBefore && !e.row.LacksBefore() && !(e.path.IsShared && e.op == message.OpUpdate)
	e.keepsKey = !e.row.KeyChanged() && !e.row.LacksBefore()

	return true
}

func (e *evidence) meta(name string) []byte {
	value, _ := e.batch.Meta(e.index, name)
	return value
}

// maxSources bounds the memory for documents, which may have any names.
const maxSources = 4096

func (e *evidence) sourceOf(part route.KeyPart) *route.ValueSource {
	source := e.sources[part]
	if source == nil {
		if len(e.sources) == maxSources {
			clear(e.sources)
		}

		part.Name = strings.Clone(part.Name)
		source = new(e.path.Trace(part))
		e.sources[part] = source
	}

	return source
}

// allParts reports whether a test holds for all that an expression reads.
func allParts(reads *route.Origin, holds func(route.KeyPart) bool) bool {
	return (!reads.ReadsAll || holds(route.WholePayload())) &&
		!slices.ContainsFunc(reads.Fields, func(name string) bool { return !holds(fieldPart(name)) }) &&
		!slices.ContainsFunc(reads.Metadata, func(name string) bool { return !holds(route.KeyPart{Namespace: "metadata", Name: name}) })
}

// isIndependent reports whether a value doesn't depend on the row, such as the name of its table.
func (e *evidence) isIndependent(part route.KeyPart) bool {
	source := e.sourceOf(part)
	return source.Fields == nil && !source.IsOpen && !source.Varies
}

// knowsOld reports whether the old row has the value that the step saw when the row last passed it.
func (e *evidence) knowsOld(part route.KeyPart) bool {
	source, table, isField := e.sourceOf(part), e.row.Table, part.Namespace == "payload"
	switch {
	case source.Varies:
		return false
	case e.isIndependent(part):
		return !isField || e.op != message.OpTruncate || member(e.batch.Payload(e.index), part.Name) != nil
	case table == nil:
		return isField && e.op != message.OpTruncate && e.knowsOldAfterBroker(part.Name, source)
	case e.op == message.OpDelete && e.hasOldRow:
		return true
	}

	if at := table.Index(part.Name); isField && at >= 0 && !source.IsComputed && e.op != message.OpTruncate {
		if slices.Contains(table.Key, at) || e.hasOldRow && !source.IsOpen {
			return true
		}
	}

	return e.isMadeOfKey(part, e.keepsKey && e.op != message.OpTruncate)
}

// isMadeOfKey reports whether a value reads no column outside the source's key, or none at all without hasKey.
func (e *evidence) isMadeOfKey(part route.KeyPart, hasKey bool) bool {
	source, table := e.sourceOf(part), e.row.Table.Source()
	hasAllColumns := table.System == message.SystemPostgres || table.System == message.SystemMySQL

	return !source.IsOpen && !slices.ContainsFunc(source.Fields, func(name string) bool {
		switch at := table.Index(name); {
		case at >= 0:
			return !hasKey || !slices.Contains(table.Key, at)
		case len(source.Fields) == 1 && name == part.Name:
			return !hasAllColumns || member(e.batch.Payload(e.index), name) != nil
		}

		return !hasAllColumns || e.path.IsStored
	})
}

func (e *evidence) knowsOldAfterBroker(field string, source *route.ValueSource) bool {
	value, isCopy := member(e.batch.Payload(e.index), field), !source.IsComputed && !source.IsOpen
	if value == nil && e.op == message.OpUpdate && !e.isRemoval && !slices.Contains(inputOperations, e.names.operation) {
		return true // an application may send only the changed fields, so the row hasn't left
	}

	if value == nil { // changes of these systems have all columns, so the table has none with this name
		return isCopy && (e.names.operation == "postgres.operation" || e.names.operation == "mysql.operation") && !e.isUnchanged(field)
	}

	return !isNull(value) && (e.isKeyField(field) || isCopy && e.op == message.OpDelete)
}

// knowsNew reports whether a value of an update doesn't depend on a column that the input left out.
func (e *evidence) knowsNew(part route.KeyPart) bool {
	source := e.sourceOf(part)
	if _, isWrong := e.row.ComputedWithout(); isWrong && source.IsComputed {
		return false
	}

	return !(part.Namespace == "payload" && e.isUnchanged(part.Name)) && !slices.ContainsFunc(source.Fields, e.isUnchanged)
}

func (e *evidence) isUnchanged(field string) bool {
	if e.row.Table == nil {
		e.buffer = jsontext.AppendString(e.buffer[:0], []byte(field))
		return bytes.Contains(e.meta(e.names.unchanged), e.buffer)
	}

	at := e.row.Table.Index(field)

	return at >= 0 && e.row.IsUnchanged(at)
}

func (e *evidence) isKeyField(field string) bool {
	return slices.ContainsFunc(e.path.Key.Fields, func(name string) bool { return SameName(name, field) })
}

// member returns the value of a top-level field, or nil.
func member(payload []byte, name string) []byte {
	if jsontext.Valid(payload) {
		if start, end := jsontext.FindMember(payload, name); end > 0 {
			return payload[start:end]
		}
	}

	return nil
}

var jsonNull = []byte("null")

func isNull(value []byte) bool { return value == nil || bytes.Equal(value, jsonNull) }

// fieldName decodes the name of a member. The result is valid until the next call.
func (e *evidence) fieldName(escaped []byte) string {
	e.name = jsontext.AppendUnescaped(e.name[:0], escaped)
	return unsafe.String(unsafe.SliceData(e.name), len(e.name))
}
