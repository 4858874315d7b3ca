package binlog

import (
	"encoding/json"
	"testing"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"
)

// parseColumn returns the columns of a table map with one column.
func parseColumn(columnType byte, meta []byte) ([]Column, error) {
	raw := append(make([]byte, replication.EventHeaderSize+12), 1, columnType, byte(len(meta)))
	table, err := ParseTable(&replication.TableMapEvent{}, append(append(raw, meta...), 0), false)
	return table.Columns, err
}

var seeds = []struct {
	columnType byte
	meta, data string
}{
	{gomysql.MYSQL_TYPE_LONG, "", "\x00\xfb\xff\xff\xff"},
	{gomysql.MYSQL_TYPE_NEWDECIMAL, "\x06\x02", "\x00\x80\x01\x32"},
	{gomysql.MYSQL_TYPE_TIME2, "\x02", "\x00\x7f\xff\xff\xff"},
	{gomysql.MYSQL_TYPE_DATETIME2, "\x00", "\x00\x99\xb2\x44\x00\x00"},
	{gomysql.MYSQL_TYPE_STRING, "\xfe\x04", "\x00\x01a"},
	{gomysql.MYSQL_TYPE_STRING, "\xf8\x01", "\x00\x03"},
	{gomysql.MYSQL_TYPE_JSON, "\x01", "\x00\x0d\x00\x01\x00\x0c\x00\x0b\x00\x01\x00\x05\x07\x00a"},
	{typeCompressedBlob, "\x01", "\x00\x05\x89\x01\x4b\x04\x00"},
}

// Whatever the bytes are, a value is valid JSON or an error.
func FuzzRows(f *testing.F) {
	for _, seed := range seeds {
		f.Add(seed.columnType, []byte(seed.meta), []byte(seed.data), uint8(0))
	}

	charsets := []*Charset{nil, {Name: "utf8mb4", maxBytes: 4}, {Name: "utf16", maxBytes: 4}, {Name: "utf32", maxBytes: 4}, {Name: "gb18030", maxBytes: 4, singles: new([256]rune)}}
	f.Fuzz(func(t *testing.T, columnType byte, meta, data []byte, charset uint8) {
		columns, err := parseColumn(columnType, meta)
		if err != nil {
			return
		}

		var row Row
		columns[0].Charset = charsets[int(charset)%len(charsets)]
		if _, err := row.Decode(columns, []byte{1}, data); err == nil && !json.Valid(row.Value(0)) {
			t.Errorf("%s became %q", columns[0].SQLType(), row.Value(0))
		}
	})
}

func TestDecodingAllocatesNothing(t *testing.T) {
	for _, seed := range seeds {
		columns, err := parseColumn(seed.columnType, []byte(seed.meta))
		if err != nil {
			t.Fatal(err)
		}

		var row Row
		logged, data := []byte{1}, []byte(seed.data)
		allocations := testing.AllocsPerRun(10, func() { _, err = row.Decode(columns, logged, data) })
		if err != nil || allocations > 0 && !columns[0].IsCompressed {
			t.Errorf("%s: %v allocations, %v", columns[0].SQLType(), allocations, err)
		}
	}
}
