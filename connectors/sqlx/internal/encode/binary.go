package encode

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/internal/db/postgres/pgbinary"
	"github.com/mqbridge/mqb/message"
)

// codecsOf returns the codecs of a row's values, or nil if a type has none.
func codecsOf(types []tableinfo.ColumnType) []pgbinary.Codec {
	out := make([]pgbinary.Codec, len(types))
	for i, typ := range types {
		out[i] = pgbinary.For(typ.OID)
		if typ.Is(message.TypeEnum) {
			out[i] = pgbinary.Text // labels are text in both formats
		}

		if out[i] == pgbinary.None {
			return nil
		}
	}

	return out
}

// Header and trailer of a binary COPY.
var (
	BinaryHeader  = append([]byte("PGCOPY\n\xff\r\n\x00"), make([]byte, 8)...)
	BinaryTrailer = []byte{0xff, 0xff}
)

// microDigits is the precision of the server's times.
const microDigits = 6

const binaryNull = "\xff\xff\xff\xff"

// WholePayloadEncoder writes unchanged payloads into one column, in COPY's binary format.
type WholePayloadEncoder struct{ Codec pgbinary.Codec }

// AppendRow implements tx.Encoder.
func (e WholePayloadEncoder) AppendRow(dst []byte, batch *message.Batch, i int) ([]byte, RowKind, error) {
	payload := batch.Payload(i)
	if e.Codec != pgbinary.Bytea {
		if err := checkText(payload); err != nil {
			return dst, 0, fmt.Errorf("payload %w", err)
		}
	}

	dst, _ = e.Codec.Append(append(dst, 0, 1), payload)
	return dst, 0, nil
}

// WholeCodec returns the codec for whole payloads in a column of this type, or pgbinary.None for
// text.
func WholeCodec(typ tableinfo.ColumnType) pgbinary.Codec {
	switch c := pgbinary.For(typ.OID); c {
	case pgbinary.Bytea, pgbinary.Text, pgbinary.JSONB:
		if typ.Column == nil || typ.Column.Size == 0 { // the server would cut spaces to the size
			return c
		}
	}

	return pgbinary.None
}

// appendBinaryField appends a value in COPY's binary format. ok is false if the row has to be
// sent as text.
func (e *values) appendBinaryField(dst []byte, v fieldValue, to *tableinfo.ColumnType, c pgbinary.Codec) (out []byte, ok bool, err error) {
	if v.isNull() {
		return append(dst, binaryNull...), true, nil
	}

	if v.from == nil || readsPlainly(to, v.from) {
		text := v.raw
		if text[0] == '"' {
			if text = text[1 : len(text)-1]; bytes.IndexByte(text, '\\') >= 0 {
				e.text = appendUnescaped(e.text[:0], text)
				if text = e.text; c != pgbinary.Bytea && bytes.IndexByte(text, 0) >= 0 {
					return dst, false, errNUL
				}
			}
		}

		if c == pgbinary.Float8 {
			if number, ok := parseDouble(text); ok {
				return binary.BigEndian.AppendUint64(append(dst, 0, 0, 0, 8), math.Float64bits(number)), true, nil
			}
		} else if isExactFor(c, to.Column) || keeps(to, text) {
			if out, ok = c.Append(dst, text); ok {
				return out, true, nil
			}
		}
	}

	value, err := e.convert(v, to)
	switch {
	case err != nil:
		return dst, false, err
	case value.IsNull():
		return append(dst, binaryNull...), true, nil
	case c != pgbinary.Bytea && bytes.IndexByte(value.Text, 0) >= 0:
		return dst, false, errNUL
	case value.Type == message.TypeInstant:
		c = pgbinary.Timestamp // the text is in UTC, and both types have the same format
	}

	out, ok = c.Append(dst, value.Text)
	return out, ok, nil
}

// isExactFor reports whether the column keeps each text that the codec accepts.
func isExactFor(c pgbinary.Codec, column *message.Column) bool {
	switch c {
	case pgbinary.Int2, pgbinary.Int4, pgbinary.Int8, pgbinary.Bool, pgbinary.Date, pgbinary.UUID:
		return true
	case pgbinary.Timestamp, pgbinary.Timestamptz:
		return column == nil || column.Scale == microDigits
	case pgbinary.Text:
		return column == nil || column.Type == message.TypeText && column.Size == 0
	}

	return column == nil
}
