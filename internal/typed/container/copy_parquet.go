package container

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"reflect"
	"slices"

	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/mqbridge/mqb/internal/typed/arrowschema"
	"github.com/mqbridge/mqb/internal/typed/parquetwrite"
	"github.com/mqbridge/mqb/internal/typed/sparkcalendar"
)

// A row group is small if it is below both numbers.
const (
	smallGroupRows  = 50_000
	smallGroupBytes = 4 << 20
)

// schemaKeys are the metadata in which other writers repeat the schema. Their readers would hide a new column.
var schemaKeys = []string{arrowschema.Key, "org.apache.spark.sql.parquet.row.metadata", "parquet.avro.schema", "avro.schema", "iceberg.schema"}

// parquetCopier writes the row groups of several files under one footer.
type parquetCopier struct {
	out    io.Writer
	offset int64
	footer *format.FileMetaData
	// groups is serialized, which takes a fraction of the memory. A wide file has many chunks.
	groups     []byte
	groupCount int
}

// newParquetCopier begins a file like model, with the metadata of base.
func newParquetCopier(out io.Writer, model, base *io.SectionReader) (copier, error) {
	footer, err := readFooter(model)
	if err != nil {
		return nil, err
	}

	footer.RowGroups, footer.NumRows = nil, 0
	if base.Size() > 0 {
		if err := inheritMetadata(footer, model, base); err != nil {
			return nil, err
		}
	}

	n, err := io.WriteString(out, parquetMagic)
	return &parquetCopier{out: out, offset: int64(n), footer: footer}, err
}

func inheritMetadata(footer *format.FileMetaData, model, base *io.SectionReader) error {
	isSame, err := Parquet.haveSameColumns(base, model)
	if err != nil {
		return err
	}

	existing, err := readFooter(base)
	if err != nil {
		return err
	}

	for _, entry := range existing.KeyValueMetadata {
		// The records of a file in Spark's legacy calendar are written again in today's.
		isStale := slices.Contains(schemaKeys, entry.Key) && !isSame || sparkcalendar.MarksLegacy(entry.Key, entry.Value)
		if !isStale && !slices.ContainsFunc(footer.KeyValueMetadata, func(own format.KeyValue) bool { return own.Key == entry.Key }) {
			footer.KeyValueMetadata = append(footer.KeyValueMetadata, entry)
		}
	}

	return nil
}

// readFooter reads the footer of a file that an encoder has written, or that parquetread has checked.
func readFooter(file *io.SectionReader) (*format.FileMetaData, error) {
	end := file.Size() - 8
	trailer, err := readRange(file, end, 8)
	if err != nil {
		return nil, err
	}

	length := int64(binary.LittleEndian.Uint32(trailer))
	if string(trailer[4:]) != parquetMagic || length > end {
		return nil, errors.New("a footer is damaged")
	}

	encoded, err := readRange(file, end-length, length)
	if err != nil {
		return nil, err
	}

	footer := new(format.FileMetaData)
	if err := thrift.Unmarshal(new(thrift.CompactProtocol), encoded, footer); err != nil {
		return nil, fmt.Errorf("read a footer: %w", err)
	}

	return footer, nil
}

// plan copies only from the same writer, since readers judge statistics and sizes by its name.
func (c *parquetCopier) plan(file segmentFile, skipsSmall bool) (records int64, _ func() error, _ error) {
	footer, err := readFooter(file.SectionReader)
	if err != nil || footer.CreatedBy != c.footer.CreatedBy || !reflect.DeepEqual(footer.Schema, c.footer.Schema) {
		return 0, nil, err
	}

	groups := footer.RowGroups
	for i, group := range groups {
		isSmall := group.NumRows < smallGroupRows && group.TotalByteSize < smallGroupBytes
		if records+group.NumRows > file.keep || skipsSmall && isSmall && i == len(groups)-1 {
			groups = groups[:i]
			break
		}

		records += group.NumRows
	}

	if len(groups) == len(footer.RowGroups) {
		records = allRecords
	}

	return records, func() error { return c.copyGroups(file, groups) }, nil
}

func (c *parquetCopier) copyGroups(file io.ReaderAt, groups []format.RowGroup) error {
	for _, group := range groups {
		group.FileOffset, group.Ordinal = c.offset, int16(min(c.groupCount, math.MaxInt16))
		for i := range group.Columns {
			if err := c.copyChunk(file, &group.Columns[i]); err != nil {
				return err
			}
		}

		encoded, err := thrift.Marshal(new(thrift.CompactProtocol), &group)
		if err != nil {
			return err
		}

		c.groups = append(c.groups, encoded...)
		c.groupCount++
		c.footer.NumRows += group.NumRows
	}

	return nil
}

// copyChunk copies the pages of a column, and moves their offsets.
func (c *parquetCopier) copyChunk(file io.ReaderAt, chunk *format.ColumnChunk) error {
	pages := chunk.MetaData
	start := pages.DataPageOffset
	if pages.DictionaryPageOffset > 0 {
		start, pages.DictionaryPageOffset = pages.DictionaryPageOffset, c.offset
	}

	pages.DataPageOffset += c.offset - start
	*chunk = format.ColumnChunk{MetaData: pages}

	n, err := io.CopyN(c.out, io.NewSectionReader(file, start, pages.TotalCompressedSize), pages.TotalCompressedSize)
	c.offset += n
	return err
}

func (c *parquetCopier) finish() error {
	return parquetwrite.WriteFooter(c.out, *c.footer, c.groups, c.groupCount)
}
