package changes

import (
	"bytes"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// putOldKey is noteOldKey for a change from a broker. Its metadata gets the fields that the output's key is made
// of, in place of the source's key.
func (t *keyTracker) putOldKey(batch *message.Batch, i int, oldResult []byte) {
	if !t.load(batch, i) || !jsontext.Valid(batch.Payload(i)) {
		return
	}

	var columns, key, oldKey []byte
	for members, _ := jsontext.NewMembers(batch.Payload(i)); members.Next(); {
		field := t.fieldName(members.Name)
		if old := member(oldResult, field); !isNull(old) && (t.isKeyField(field) || t.tracksAll && !bytes.Equal(old, members.Value)) {
			columns = jsontext.AppendString(append(columns, ','), t.name)
			key, oldKey = append(append(key, ','), members.Value...), append(append(oldKey, ','), old...)
		}
	}

	if bytes.Equal(key, oldKey) {
		return
	}

	columns[0], key[0], oldKey[0] = '[', '[', '['
	batch.PutMeta(i, t.names.keyColumns, append(columns, ']'))
	batch.PutMeta(i, t.names.key, append(key, ']'))
	batch.PutMeta(i, t.names.oldKey, append(oldKey, ']'))
}
