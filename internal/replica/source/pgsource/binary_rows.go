package pgsource

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/message"
)

var (
	binaryHeader, binaryTrailer = []byte("PGCOPY\n\xff\r\n\x00\x00\x00\x00\x00\x00\x00\x00\x00"), []byte("\xff\xff")

	errShortRow = errors.New("the server has sent an incomplete row")
)

// bareRows leaves out the header and the trailer of a binary COPY. The server sends each row as one message, which
// begins with the number of its columns.
//
// It also leaves out the spaces that fill a char(n). The target adds them much faster than it counts them.
type bareRows struct {
	to io.Writer
	// isPadded ends with the last column of that type.
	isPadded []bool
	trimmed  []byte
}

func newBareRows(to io.Writer, table *db.Table) *bareRows {
	isPadded, end := make([]bool, len(table.Columns)), 0
	for i, column := range table.Columns {
		if column.Type == message.TypeText && column.Padded {
			isPadded[i], end = true, i+1
		}
	}

	return &bareRows{to: to, isPadded: isPadded[:end]}
}

func (b *bareRows) Write(sent []byte) (_ int, err error) {
	row := bytes.TrimPrefix(sent, binaryHeader)
	if bytes.Equal(row, binaryTrailer) {
		return len(sent), nil
	}

	if len(b.isPadded) > 0 {
		if row, err = b.trimPadding(row); err != nil {
			return 0, err
		}
	}

	_, err = b.to.Write(row)
	return len(sent), err
}

// trimPadding returns a row that is valid until the next call.
func (b *bareRows) trimPadding(row []byte) ([]byte, error) {
	const countBytes, lengthBytes = 2, 4

	trimmed, copied, next := b.trimmed[:0], 0, countBytes
	for _, isPadded := range b.isPadded {
		start := next + lengthBytes
		if start > len(row) {
			return nil, errShortRow
		}

		length := max(0, int(int32(binary.BigEndian.Uint32(row[next:])))) // NULL has -1
		if length > len(row)-start {
			return nil, errShortRow
		}

		if isPadded && length > 0 {
			value := trimSpaces(row[start : start+length])
			trimmed = binary.BigEndian.AppendUint32(append(trimmed, row[copied:next]...), uint32(len(value)))
			trimmed, copied = append(trimmed, value...), start+length
		}

		next = start + length
	}

	b.trimmed = append(trimmed, row[copied:]...)
	return b.trimmed, nil
}

// trimSpaces is bytes.TrimRight, with eight bytes at a time.
func trimSpaces(value []byte) []byte {
	const word = "        "
	for len(value) >= len(word) && string(value[len(value)-len(word):]) == word {
		value = value[:len(value)-len(word)]
	}

	return bytes.TrimRight(value, " ")
}
