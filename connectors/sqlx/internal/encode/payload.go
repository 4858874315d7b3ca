package encode

import (
	"fmt"

	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// TableEncoder adds the name of the table to errors.
type TableEncoder struct {
	tx.Encoder
	Table string
}

// AppendRow implements tx.Encoder.
func (e TableEncoder) AppendRow(dst []byte, batch *message.Batch, i int) ([]byte, RowKind, error) {
	dst, kind, err := e.Encoder.AppendRow(dst, batch, i)
	if err != nil && e.Table != "" {
		err = fmt.Errorf("table %s: %w", e.Table, err)
	}

	return dst, kind, err
}

// PayloadEncoder is the encoder of transactions that begin before the table exists. Their
// rows are unchanged payloads.
type PayloadEncoder struct{}

// AppendRow implements tx.Encoder.
func (PayloadEncoder) AppendRow(dst []byte, batch *message.Batch, i int) ([]byte, RowKind, error) {
	payload := batch.Payload(i)
	if err := checkJSON(payload); err != nil {
		return dst, 0, err
	}

	if payload[skipSpace(payload, 0)] != '{' {
		return dst, 0, jsontext.HintAtParse(errNoObject, payload)
	}

	return append(dst, payload...), 0, nil
}
