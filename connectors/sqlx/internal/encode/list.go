package encode

import (
	"encoding/binary"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/syntax"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/message"
)

// ListEncoder has the encoder of each statement of a list. A record is one row of the transaction, so it is written
// or refused as a whole. That row has a part for each statement, which AppendParameters finds.
type ListEncoder []tx.Encoder

// AppendRow implements tx.Encoder.
func (e ListEncoder) AppendRow(dst []byte, batch *message.Batch, i int) (_ []byte, _ RowKind, err error) {
	start := len(dst)
	for n, statement := range e {
		part := len(dst) + 4
		if dst, _, err = statement.AppendRow(append(dst, 0, 0, 0, 0), batch, i); err != nil {
			return dst[:start], 0, syntax.InStatement(n+1, err)
		}

		binary.BigEndian.PutUint32(dst[part-4:], uint32(len(dst)-part))
	}

	return dst, TextRow, nil
}
