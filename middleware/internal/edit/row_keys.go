package edit

import (
	"bytes"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// keyMetadata names the metadata in which an input repeats the key of a row.
type keyMetadata struct{ key, oldKey, columns string }

var keyMetadataOf = map[message.System]keyMetadata{
	message.SystemPostgres: {"postgres.key", "postgres.old_key", "postgres.key_columns"},
	message.SystemMySQL:    {"mysql.key", "mysql.old_key", "mysql.key_columns"},
	message.SystemMongoDB:  {key: "mongodb.document_id"},
}

// keyEditor updates the copies of a row's key outside the payload, after a step has edited a column of it.
// They would show a hidden value, and an output after a broker wouldn't find the row of an old key.
type keyEditor struct {
	worker
	hasWarned bool

	key, oldKey, columns, object, text []byte
}

// replace reports whether it has replaced or removed the key of message i, whose new payload is result.
// A key that another step has set stays.
func (e *keyEditor) replace(b *message.Batch, i int, result []byte) bool {
	row := b.Row(i)
	names := keyMetadataOf[row.Table.System]
	copied, hasCopy := b.Meta(i, names.key)
	_, isEvent := b.Meta(i, "debezium.operation")
	isEvent = isEvent && bytes.HasPrefix(b.Key(i), []byte("{"))
	isRowKey := isEvent || hasCopy && bytes.Equal(copied, b.Key(i))

	b.RemoveMeta(i, func(text []byte) bool {
		name := view(text)
		return name == names.key || name == names.oldKey || name == names.columns || name == "__debezium.oldkey" || name == "__debezium.newkey"
	})

	if !e.spell(row, result) {
		if isRowKey {
			b.PutKey(i, nil)
			e.warnOfLostKey()
		}

		return isRowKey
	}

	switch {
	case isEvent:
		b.PutKey(i, e.object)
	case isRowKey:
		b.PutKey(i, e.key)
	}

	if hasCopy {
		e.putMetadata(b, i, names)
	}

	return isRowKey
}

func (e *keyEditor) putMetadata(b *message.Batch, i int, names keyMetadata) {
	if names.oldKey == "" { // the id of a document is no list
		b.PutMeta(i, names.key, textOf(&e.text, e.key[1:len(e.key)-1]))
		return
	}

	b.PutMeta(i, names.key, e.key)
	if !bytes.Equal(e.key, e.oldKey) {
		b.PutMeta(i, names.oldKey, e.oldKey)
		b.PutMeta(i, names.columns, e.columns)
	}
}

// spell writes the key of a row in all its forms. It returns false if the row has none.
func (e *keyEditor) spell(row message.Row, payload []byte) bool {
	e.key, e.oldKey, e.columns, e.object = e.key[:0], e.oldKey[:0], e.columns[:0], e.object[:0]
	separator := byte('[')

	for _, at := range row.Table.Key {
		e.text = append(e.text[:0], row.Table.Columns[at].Name...)
		value := memberOf(payload, view(e.text))
		if value == nil {
			return false
		}

		old, isChanged := row.Before(at)
		if !isChanged {
			old = value
		}

		e.key, e.oldKey = append(append(e.key, separator), value...), append(append(e.oldKey, separator), old...)
		e.columns = jsontext.AppendString(append(e.columns, separator), e.text)
		e.object = append(append(jsontext.AppendString(append(e.object, ','), e.text), ':'), value...)
		separator = ','
	}

	e.key, e.oldKey, e.columns, e.object = append(e.key, ']'), append(e.oldKey, ']'), append(e.columns, ']'), jsontext.CloseObject(e.object, 0)

	return len(row.Table.Key) > 0
}

func (e *keyEditor) warnOfLostKey() {
	if !e.hasWarned {
		e.hasWarned = true
		e.warn("key is lost", "messages lose their key with this column, so a broker may reorder the changes of a row (add set_key, or use hash)")
	}
}
