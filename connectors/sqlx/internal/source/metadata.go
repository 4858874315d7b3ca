package source

import (
	"bytes"
	"encoding/hex"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// addSourceMetadata adds the table and the first value of its place to the last message. Bytes are in hex, and an
// enum of MySQL is its number.
func addSourceMetadata(c *config.Endpoint, batch *message.Batch, place []byte) {
	if !c.SourceMetadata {
		return
	}

	cursor, _, _ := bytes.Cut(place, []byte{0})
	if c.Dialect() != dialect.Postgres {
		var scratch [64]byte
		cursor = withoutMark(scratch[:0], cursor)
	}

	batch.AddText(route.SourcePrefix+"sqlx_table", c.Table)
	batch.AddMeta(route.SourcePrefix+"sqlx_cursor", cursor)
}

// withoutMark returns the value for a text of sqlPlaceColumn.appendText.
func withoutMark(scratch, text []byte) []byte {
	if encoded, ok := bytes.CutPrefix(text, []byte(textMark)); ok {
		decoded, _ := hex.AppendDecode(scratch, encoded)
		return decoded
	}

	return bytes.TrimPrefix(bytes.TrimPrefix(text, []byte(binaryMark)), []byte(ordinalMark))
}
