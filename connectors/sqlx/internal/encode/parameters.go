package encode

import (
	"encoding/binary"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
)

// FormatOf returns the format of a parameter: binary for bytea, text for all others.
func FormatOf(oid uint32) int16 {
	if oid == pgtype.ByteaOID {
		return pgx.BinaryFormatCode
	}

	return pgx.TextFormatCode
}

// AppendParameters appends the parameters of encoded rows. They share the memory of rows.
func AppendParameters(values [][]byte, rows []byte) [][]byte {
	for len(rows) > 0 {
		size := int32(binary.BigEndian.Uint32(rows))
		rows = rows[4:]
		if size < 0 {
			values = append(values, nil)
			continue
		}

		values = append(values, rows[:size:size])
		rows = rows[size:]
	}

	return values
}
