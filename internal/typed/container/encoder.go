package container

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"

	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/avro"
	"github.com/mqbridge/mqb/internal/typed/parquetwrite"
	"github.com/mqbridge/mqb/internal/typed/tabular"
	"github.com/mqbridge/mqb/message"
)

// Options say how to write files.
type Options struct {
	Format Format
	// Compression is that of pages or blocks. "" means snappy.
	Compression string
	Settings    tabular.Settings
	// Log may be nil.
	Log *slog.Logger
	// Rounded is connectors.Claim.Rounded.
	Rounded func(column string)
	// PerTable gives each source table a schema of its own.
	PerTable bool
	// WritesParts means that the files stay apart.
	WritesParts bool
	// Shared may be nil. It needs the id of the Partition.
	Shared    *Shared
	Partition string

	avroSchema *avro.Schema // of an existing file, or nil
}

// NewEncoder returns an encoder that continues with the State of an earlier one, if there is one.
func (o Options) NewEncoder(state []byte) (typed.FileEncoder, error) {
	if o.avroSchema != nil {
		encoder, err := avro.NewSchemaEncoder(o.avroSchema, o.Compression)
		typed.Tolerance{IsOn: o.Settings.OnInexact != "fail", Report: o.Rounded}.Apply(encoder)

		return encoder, err
	}

	if o.Shared == nil {
		o.Shared = new(Shared)
	}

	if o.WritesParts && len(state) == 0 {
		state = o.firstState()
	}

	if o.PerTable {
		return tabular.NewTables(o.newReporting, state)
	}

	return o.newReporting(state)
}

func (o Options) newReporting(state []byte) (*tabular.Encoder, error) {
	encoder, err := o.newTabular(state)
	if err != nil {
		return nil, err
	}

	encoder.Log, encoder.WarnsOfSpark = o.Log, o.Format == Parquet
	encoder.History, encoder.WritesParts = &o.Shared.history, o.WritesParts
	encoder.ReportRounded(o.Rounded)

	return encoder, nil
}

func (o Options) newTabular(state []byte) (*tabular.Encoder, error) {
	compression := cmp.Or(o.Compression, "snappy")
	if o.Format == Parquet {
		return parquetwrite.NewEncoder(o.Settings, compression, state)
	}

	backend, err := avro.NewBackend(compression, o.Log)
	if err != nil {
		return nil, err
	}

	return tabular.NewEncoder(backend, o.Settings, state)
}

// silent returns the options for an encoder that neither logs nor uses up a warning.
func (o Options) silent() Options {
	o.Log, o.Shared = slog.New(slog.DiscardHandler), nil
	return o
}

// newRecoder returns an encoder for records that were written before. It changes neither the schema nor a value.
func (o Options) newRecoder(state []byte) (typed.FileEncoder, error) {
	o.Settings.OnInexact = "fail"
	encoder, err := o.silent().NewEncoder(state)
	if widening, ok := encoder.(*tabular.Encoder); ok && err == nil {
		widening.Freeze()
	}

	return encoder, err
}

// adopt returns the options and the state for adding to a file of another writer. It refuses a file that
// Join couldn't keep, before any record is committed.
func (o Options) adopt(ctx context.Context, base *io.SectionReader) (_ Options, state []byte, _ error) {
	table, err := o.Format.readTable(base)
	if err != nil {
		return o, nil, err
	}

	if o.Format == Parquet {
		state, err := o.adoptColumns(ctx, base, table)
		return o, state, err
	}

	header, err := avro.ReadHeader(base, base.Size())
	if err != nil {
		return o, nil, err
	}

	if o.Log != nil && (o.Compression != "" || len(o.Settings.Schema) > 0) {
		o.Log.Warn("an existing Avro file keeps its own schema and compression", logging.Surprise)
	}

	o.avroSchema, o.Compression, o.Settings = header.Schema, header.Compression, tabular.Settings{OnInexact: o.Settings.OnInexact}
	return o, nil, copyBlocks(cancelableWriter{io.Discard, ctx.Err}, base, header, nil)
}

func (f Format) readTable(file *io.SectionReader) (*message.Table, error) {
	records, err := f.Open(file, file.Size(), typed.Place{}, ownLimits)
	if err != nil {
		return nil, err
	}
	defer records.Close()

	return records.Table(), nil
}

func (f Format) haveSameColumns(a, b *io.SectionReader) (bool, error) {
	first, firstErr := f.readTable(a)
	second, secondErr := f.readTable(b)
	if first == nil || second == nil {
		return first == second, cmp.Or(firstErr, secondErr)
	}

	return hasSameColumns(first.Columns, second.Columns), nil
}

// adoptColumns returns the state of an encoder with the columns of a Parquet file.
func (o Options) adoptColumns(ctx context.Context, base *io.SectionReader, table *message.Table) ([]byte, error) {
	if err := checkArrowTypes(base); err != nil {
		return nil, err
	}

	sample, state, err := o.encodeNulls(nil, table)
	if err != nil {
		return nil, err
	}

	written, err := o.Format.readTable(sample)
	if err != nil {
		return nil, err
	}

	for _, column := range table.Columns {
		if at := written.Index(column.Name); at < 0 || !hasSameType(&column, &written.Columns[at]) {
			return nil, fmt.Errorf("its column %q would get another type", column.Name)
		}
	}

	trial, err := newParquetCopier(io.Discard, sample, base)
	if err != nil {
		return nil, err
	}

	if copied, _, err := trial.plan(segmentFile{base, allRecords}, false); err != nil || copied == allRecords {
		return state, err
	}

	return state, o.tryRecoding(ctx, state, segmentFile{base, allRecords})
}

// tryRecoding checks that all records of some files fit a schema.
func (o Options) tryRecoding(ctx context.Context, state []byte, files ...segmentFile) error {
	recoder, err := o.newRecoder(state)
	if err != nil {
		return err
	}
	defer recoder.Discard()

	recoder.AddFile(io.Discard)
	for _, file := range files {
		if err := o.Format.recode(ctx, file, 0, recoder); err != nil {
			return err
		}
	}

	return nil
}

// encodeNulls returns a file with one record. It has the columns of an earlier state and of a table.
func (o Options) encodeNulls(earlier []byte, table *message.Table) (file *io.SectionReader, state []byte, _ error) {
	encoder, err := o.silent().NewEncoder(earlier)
	if err != nil {
		return nil, nil, err
	}
	defer encoder.Discard()

	batch := message.NewBatch()
	batch.Append([]byte("{}"), 0, 0)
	batch.DescribeAll(table)

	var content bytes.Buffer
	if _, err = encoder.Append(encoder.AddFile(&content), batch, 0, 1); err == nil {
		err = encoder.EndFiles()
	}

	return io.NewSectionReader(bytes.NewReader(content.Bytes()), 0, int64(content.Len())), encoder.State(), err
}

func hasSameType(a, b *message.Column) bool {
	switch {
	case a == nil || b == nil:
		return a == b
	case a.Type != b.Type || a.Size != b.Size || a.Scale != b.Scale || a.Unsigned != b.Unsigned || !hasSameType(a.Element, b.Element):
		return false
	case hasForeignMeaning(a) != hasForeignMeaning(b):
		return false
	case a.Nested == nil || b.Nested == nil:
		return a.Nested == b.Nested
	}

	return hasSameType(a.Nested.Key, b.Nested.Key) && hasSameType(a.Nested.Element, b.Nested.Element) && hasSameColumns(a.Nested.Fields, b.Nested.Fields)
}

// hasForeignMeaning reports whether a column says something that our writer would drop or ignore.
func hasForeignMeaning(c *message.Column) bool {
	return c.InUTC || c.Unit.Type == message.TypeInterval || c.Native == "VARIANT" || c.Native == "GEOMETRY" || c.Native == "GEOGRAPHY"
}

func hasSameColumns(a, b []message.Column) bool {
	return slices.EqualFunc(a, b, func(a, b message.Column) bool { return a.Name == b.Name && hasSameType(&a, &b) })
}
