package changes

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/rows/deleteguard"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// metadataNames are the names of the metadata that describes a change sent through a broker. See Adder.
type metadataNames struct {
	schema, table, key, oldKey, keyColumns, unchanged, splitFrom string
	// hasDocuments means that each update has the whole document, so a missing field was removed.
	hasDocuments bool
}

func newMetadataNames(operation string) metadataNames {
	prefix := operation[:strings.LastIndexByte(operation, '.')+1]
	if before, ok := strings.CutSuffix(operation, "operation"); ok {
		prefix = before
	}

	return metadataNames{
		schema: prefix + "schema", table: prefix + "table",
		key: prefix + "key", oldKey: prefix + "old_key", keyColumns: prefix + "key_columns", unchanged: prefix + "unchanged",
		splitFrom: prefix + "split_from", hasDocuments: prefix == "mongodb.",
	}
}

// operations are the values of the metadata. The letters are those of Debezium.
var operations = []struct {
	name string
	op   message.Op
}{
	{"insert", message.OpInsert}, {"update", message.OpUpdate}, {"delete", message.OpDelete}, {"truncate", message.OpTruncate},
	{"replace", message.OpInsert}, {"read", message.OpRead}, {"", message.OpRead},
	{"c", message.OpInsert}, {"u", message.OpUpdate}, {"d", message.OpDelete}, {"t", message.OpTruncate}, {"r", message.OpRead},
}

func parseOperation(text []byte) (op message.Op, ok bool) {
	for _, known := range operations {
		if len(text) == len(known.name) && strings.EqualFold(string(text), known.name) {
			return known.op, true
		}
	}

	return 0, false
}

// readMetadata reads the change that the metadata of a message describes. Copied rows have no operation.
func (r *Reader) readMetadata(batch *message.Batch, i int) error {
	if r.settings.Operation == "" {
		r.warnOfOperation(batch, i)
		return nil
	}

	schema, _ := batch.Meta(i, r.metadata.schema)
	table, _ := batch.Meta(i, r.metadata.table)
	r.source = r.source[:0]
	if len(schema) > 0 {
		r.source = append(append(r.source, schema...), '.')
	}

	r.source = append(r.source, table...)
	if len(table) > 0 && !bytes.Equal(r.source, r.lastSource) {
		r.lastSource = append(r.lastSource[:0], r.source...)
		r.noteSource("", string(r.source))
	}

	text, ok := batch.Meta(i, r.settings.Operation)
	if !ok {
		r.warnOfOperation(batch, i)
		return nil
	}

	if r.edit.Op, ok = parseOperation(text); !ok {
		return fmt.Errorf("metadata %s is %.40q, not insert, update, delete or truncate (correct the setting operation)", r.settings.Operation, text)
	}

	_, isSplit := batch.Meta(i, r.metadata.splitFrom)
	switch {
	case r.edit.Op == message.OpUpdate && isSplit:
		r.edit.Op = message.OpInsert
	case r.edit.Op == message.OpDelete && route.IsRemoval(batch, i):
		r.warnOfLongKey(batch, i)
	case r.edit.Op == message.OpTruncate && len(table) > 0:
		return r.checkTruncate(string(r.source), false)
	case r.edit.Op == message.OpUpdate && !r.metadata.hasDocuments:
		r.edit.KeepsMissing, r.edit.MayLackFields = true, true
		if names, ok := batch.Meta(i, r.metadata.unchanged); ok && json.Unmarshal(names, &r.edit.Omitted) != nil {
			return fmt.Errorf("metadata %s is %.80q, not a JSON array of names (pass it on unchanged)", r.metadata.unchanged, names)
		}

		for _, name := range r.edit.Omitted {
			if bytes.Equal(member(batch.Payload(i), name), jsonNull) { // from a step before the broker
				r.edit.Unchanged = append(r.edit.Unchanged, name)
			}
		}

		r.warnOfLongKey(batch, i)

		return r.readOldKey(batch, i)
	}

	return nil
}

// warnOfOperation warns once if a message looks like a change, but the settings don't name its operation.
func (r *Reader) warnOfOperation(batch *message.Batch, i int) {
	if r.warnedOperation.Load() || r.table != nil && r.table.System != "" {
		return
	}

	for j := range batch.MetaLen(i) {
		name, value := batch.MetaAt(i, j)
		if !bytes.HasSuffix(name, []byte(".operation")) {
			continue
		}

		if op, _ := parseOperation(value); op != message.OpRead && !r.warnedOperation.Swap(true) {
			r.log.Warn("these messages are changes of a database, but the output writes each as a whole row: deletes don't delete, and changed keys leave their old rows",
				"hint", "set operation: "+string(name)+" on the output")
		}
	}
}

// MayBeRepeat reports whether a repeat is the likely reason if the row of update i is deleted. A broker repeats
// the delete too, so that heals itself. After a removal, the row may instead be one that enters a filter.
func (r *Reader) MayBeRepeat(batch *message.Batch, i int) bool {
	_, isEvent := batch.Meta(i, "debezium.operation")
	return (isEvent || batch.Row(i).Op == message.OpRead) && !r.hasRemovals.Load()
}

// warnOfLongKey warns once if the output's key has more columns than that of the source. Only those have old values.
func (r *Reader) warnOfLongKey(batch *message.Batch, i int) {
	key, _ := batch.Meta(i, r.metadata.key)
	if len(r.key) < 2 || r.warnedKey.Load() || !jsontext.Valid(key) {
		return
	}

	columns := 0
	for values, _ := jsontext.NewElements(key); values.Next(); {
		columns++
	}

	if columns < len(r.key) && !r.warnedKey.Swap(true) {
		r.log.Warn(hiddenKeyWarning, "key", r.key, "hint", "use the key of the source table, or send whole rows with the step debezium")
	}
}

// readOldKey finds the columns of the output's key among those of the source's key that an update has changed.
func (r *Reader) readOldKey(batch *message.Batch, i int) error {
	oldText, _ := batch.Meta(i, r.metadata.oldKey)
	payload := batch.Payload(i)
	if len(oldText) == 0 || !jsontext.Valid(payload) { // the output reports an invalid payload
		return nil
	}

	newText, _ := batch.Meta(i, r.metadata.key)
	var oldKey, newKey []json.RawMessage
	if json.Unmarshal(oldText, &oldKey) != nil || json.Unmarshal(newText, &newKey) != nil || len(oldKey) != len(newKey) {
		return fmt.Errorf("metadata %s is %.80q and %s is %.80q, but they must be JSON arrays of the same length (pass both on unchanged)",
			r.metadata.oldKey, oldText, r.metadata.key, newText)
	}

	var names []string
	if text, _ := batch.Meta(i, r.metadata.keyColumns); json.Unmarshal(text, &names) != nil || len(names) != len(newKey) {
		names = make([]string, len(newKey))
	}

	for at := range newKey {
		if bytes.Equal(oldKey[at], newKey[at]) {
			continue
		}

		k, err := r.findKeyColumn(payload, names[at], newKey[at])
		if err != nil {
			return err
		}

		if k >= 0 {
			r.setOldValue(k, OldValue{JSON: oldKey[at]})
		}
	}

	if r.edit.OldKey != nil && r.readsBroker && !r.warnedMove.Swap(true) {
		r.log.Warn(deleteguard.MovedKeyWarning, logging.Surprise, logging.Event)
	}

	r.edit.MaySwap = r.edit.OldKey != nil
	return nil
}

// findKeyColumn returns the index in the output's key of a column of the source's key, or -1 if it is
// another field of the payload. If its name is unknown or was changed, its new value identifies it.
func (r *Reader) findKeyColumn(payload []byte, name string, value []byte) (int, error) {
	var byValue []int
	isOtherField := false
	for members, _ := jsontext.NewMembers(payload); members.Next(); {
		field := string(jsontext.AppendUnescaped(nil, members.Name))
		k := slices.IndexFunc(r.key, func(column string) bool { return SameName(field, column) })
		hasValue := bytes.Equal(jsontext.AppendCompact(nil, members.Value), jsontext.AppendCompact(nil, value))

		switch {
		case hasValue && name != "" && field == name:
			return k, nil
		case hasValue && k >= 0:
			byValue = append(byValue, k)
		case hasValue:
			isOtherField = true
		}
	}

	switch {
	case len(byValue) == 1:
		return byValue[0], nil
	case len(byValue) > 1:
		return 0, fmt.Errorf("the update changed the key of the source table to %.80s, which is the value of both %q and %q, so its row can't be found "+
			"(name the source's key columns in the metadata %s, as a JSON array)", value, r.key[byValue[0]], r.key[byValue[1]], r.metadata.keyColumns)
	case isOtherField:
		return -1, nil
	}

	return 0, lostKeyError(strings.Join(r.key, ", "))
}
