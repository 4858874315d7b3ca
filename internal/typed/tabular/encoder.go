package tabular

import (
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/message"
)

// A set holds its first records back until it has this many, so that they choose the schema together.
// These numbers decide which records a part takes: a change needs a new stateVersion.
const (
	SampleRecords = 4096
	sampleBytes   = 4 << 20
)

// Encoder is the typed.FileEncoder of a Backend.
type Encoder struct {
	// Log gets warnings about changes that a file can't express. It may be nil.
	Log *slog.Logger
	// History may be replaced by that of other encoders.
	History *History
	// WarnsOfSpark is for formats that have the setting compatibility.
	WarnsOfSpark bool
	// WritesParts means that the files stay apart, so their schemas should agree.
	WritesParts bool
	// KeepsSpellings refuses a record that would turn written cells into texts with another spelling.
	KeepsSpellings bool

	settings Settings
	backend  Backend
	parser   parser
	// ended is the schema after the last EndFiles, and current that of the open set.
	ended, current *schema
	files          []io.Writer
	sample         sample
	hasBegun       bool // the backend has the schema
	isFrozen       bool

	warned          *warnings
	lastTable       *message.Table
	table           tableName // set by Tables
	hasEarlierFiles bool
	respellings     []string
}

// warnings are those that were logged.
type warnings struct{ deleted, unchanged bool }

var _ typed.FileEncoder = (*Encoder)(nil)

type sample struct {
	payloads    []byte
	records     []sampledRecord
	maxElements int // in one record
}

type sampledRecord struct {
	file, start, end int
	table            *message.Table
	jsonNulls        []uint32
}

// NewEncoder continues with the State of an earlier encoder, if there is one. The types in the settings
// replace those in the state.
func NewEncoder(backend Backend, settings Settings, state []byte) (*Encoder, error) {
	root, err := settings.givenSchema()
	if err != nil {
		return nil, err
	}

	if len(state) > 0 {
		earlier, err := unmarshalState(state)
		if err != nil {
			return nil, err
		}

		// If new settings leave no room for the earlier fields, the records bring back those still in use.
		both := root.clone()
		if both.inherit(earlier); isWithinLimits(both) {
			root = both
		}
	}

	initial := newSchema(root, settings)
	parser := newParser(colconv.Settings{Bytes: settings.Bytes, OnInexact: settings.OnInexact})
	parser.takesCapitals = settings.isForTable

	return &Encoder{
		History: new(History), settings: settings, backend: backend, parser: parser, ended: initial, current: initial,
		warned: new(warnings), hasEarlierFiles: len(state) > 0,
	}, nil
}

// ReportRounded sets the function that gets the column of each value that is rounded without on_inexact.
func (e *Encoder) ReportRounded(report func(column string)) { e.parser.given.Rounded().Report = report }

// Freeze keeps the schema as it is, for rewriting the records of files with an earlier schema. Their
// values fit, although their declared types may not. Call it before Append.
func (e *Encoder) Freeze() { e.isFrozen = true }

// AddFile implements typed.FileEncoder.
func (e *Encoder) AddFile(w io.Writer) int {
	if e.files = append(e.files, w); e.hasBegun {
		e.backend.AddFile(w)
	}

	return len(e.files) - 1
}

// Append implements typed.FileEncoder.
func (e *Encoder) Append(file int, batch *message.Batch, i, j int) (int, error) {
	for at := i; at < j; at++ {
		if err := e.appendRecord(file, batch.Payload(at), batch.Row(at)); err != nil {
			return at - i, err
		}
	}

	return j - i, nil
}

var errNoColumns = errors.New("the record has no fields, and a file needs a column (name one with the setting schema)")

func (e *Encoder) appendRecord(file int, payload []byte, row message.Row) error {
	if err := e.accept(payload, row.Table); err != nil {
		return err
	}

	return e.appendAccepted(file, payload, row)
}

// accept parses a record, and widens the schema for it.
func (e *Encoder) accept(payload []byte, table *message.Table) error {
	if err := e.parse(e.current, payload, table, !e.isFrozen); err != nil {
		if err := e.widenFor(payload, table, err); err != nil {
			return err
		}
	}

	if len(e.current.root.children) == 0 {
		return &typed.RecordError{Err: errNoColumns}
	}

	return nil
}

func (e *Encoder) appendAccepted(file int, payload []byte, row message.Row) error {
	e.parser.given.Rounded().End(nil)
	if row.Table != e.lastTable {
		e.lastTable = row.Table
		e.checkUnits(e.current.bind(row.Table))
	}

	jsonNulls := e.readNotes(row)
	if e.hasBegun {
		return e.write(file, jsonNulls)
	}

	start := len(e.sample.payloads)
	e.sample.payloads = append(e.sample.payloads, payload...)
	e.sample.records = append(e.sample.records, sampledRecord{file, start, len(e.sample.payloads), row.Table, jsonNulls})
	e.sample.maxElements = max(e.sample.maxElements, e.parser.elements)
	if len(e.sample.records) < SampleRecords && len(e.sample.payloads) < sampleBytes && !e.isFrozen {
		return nil
	}

	return e.begin()
}

func (e *Encoder) parse(target *schema, payload []byte, table *message.Table, checksShapes bool) error {
	bound := target.bind(table)
	if checksShapes && !bound.isCovered {
		return errNotCovered
	}

	e.parser.checksShapes = checksShapes

	return e.parser.parse(&bound.root, payload)
}

// widenFor handles a record that the current schema has refused. If it returns nil, the record is parsed.
func (e *Encoder) widenFor(payload []byte, table *message.Table, refusal error) error {
	if err := checkObject(payload); err != nil {
		return &typed.RecordError{Err: err}
	}

	if !errors.Is(refusal, errNotCovered) || e.isFrozen {
		return &typed.RecordError{Err: refusal}
	}

	w := widener{classifier: classifier{takesCapitals: e.settings.isForTable}}
	root, err := w.widen(e.current.root, payload, table)
	if err != nil {
		return &typed.RecordError{Err: err}
	}

	if err := e.checkSpellings(root, table); err != nil {
		return &typed.RecordError{Err: err}
	}

	wider := newSchema(root, e.settings)
	if err := e.parse(wider, payload, table, false); err != nil {
		return &typed.RecordError{Err: err}
	}

	if !root.hasSameType(e.current.root) && (e.hasBegun || !e.sampleFits(wider)) {
		return typed.ErrWiderSchema
	}

	e.current = wider

	return nil
}

// sampleFits checks the sampled records, since it is too late to refuse them. They rarely fail: more fields
// may take long lists over their limit, and a source may have declared a type that its values don't have.
func (e *Encoder) sampleFits(wider *schema) bool {
	if e.sample.maxElements*wider.root.count() <= maxListValues && !wider.root.changesValuesOf(e.current.root) {
		return true
	}

	trial := newParser(e.parser.given.Settings)
	for _, record := range e.sample.records {
		if trial.parse(&wider.bind(record.table).root, e.sample.payloads[record.start:record.end]) != nil {
			return false
		}
	}

	return true
}

// readNotes warns about what a row of a file can't say. It returns the columns with JSON's null.
func (e *Encoder) readNotes(row message.Row) (jsonNulls []uint32) {
	if row.Op == message.OpDelete || row.Op == message.OpTruncate {
		e.warnOnce(&e.warned.deleted, "a delete or truncate is written like any other row (add the step change_columns, or filter these changes)")
	}

	if !row.HasNotes() || row.Table == nil {
		return nil
	}

	root := e.current.root
	for i := range row.Table.Columns {
		column := &row.Table.Columns[i]
		if !e.warned.unchanged && row.IsUnchanged(i) {
			e.warnOnce(&e.warned.unchanged, "an update lacks a column that it didn't change, so its row has null there (make the source log whole rows)", "column", column.Name)
		}

		if column.Type != message.TypeJSON || !row.IsJSONNull(i) {
			continue
		}

		if at, ok := root.indexes[column.Name]; ok && root.children[at].column.Type == message.TypeJSON && root.children[at].nesting() == 0 {
			jsonNulls = append(jsonNulls, uint32(at))
		}
	}

	return jsonNulls
}

func (e *Encoder) warnOnce(hasWarned *bool, text string, attributes ...any) {
	if !*hasWarned && e.Log != nil {
		e.Log.Warn(text, append(attributes, logging.Surprise)...)
	}

	*hasWarned = true
}

// write passes the parsed record to the backend.
func (e *Encoder) write(file int, jsonNulls []uint32) error {
	for _, column := range jsonNulls {
		e.parser.setBytes(e.parser.record.Root().start+column, []byte("null"))
	}

	return e.backend.Append(file, &e.parser.record)
}

// begin settles the schema of the set, and writes the sample.
func (e *Encoder) begin() error {
	if err := e.backend.Begin(e.settings.fileSchema(e.current.root).describe().Nested.Fields); err != nil {
		return err
	}

	if e.WritesParts {
		e.warnOfDifferences()
	}

	if e.WarnsOfSpark {
		e.warnOfSpark()
	}

	e.hasBegun = true
	for _, w := range e.files {
		e.backend.AddFile(w)
	}

	for _, record := range e.sample.records {
		if err := e.parse(e.current, e.sample.payloads[record.start:record.end], record.table, false); err != nil {
			return fmt.Errorf("convert a record to the wider schema: %w", err)
		}

		if err := e.write(record.file, record.jsonNulls); err != nil {
			return err
		}
	}

	return nil
}

// EndFiles implements typed.FileEncoder.
func (e *Encoder) EndFiles() error {
	if !e.hasBegun && len(e.sample.records) > 0 {
		if err := e.begin(); err != nil {
			return err
		}
	}

	if e.hasBegun {
		if err := e.backend.End(); err != nil {
			return err
		}
	}

	e.respellings = describeRespellings(e.ended.stored, e.current.stored)
	e.ended, e.hasEarlierFiles = e.current, e.hasEarlierFiles || e.hasBegun
	e.resetSet()

	return nil
}

// Discard implements typed.FileEncoder.
func (e *Encoder) Discard() {
	e.backend.Discard()
	e.current = e.ended
	e.resetSet()
}

func (e *Encoder) resetSet() {
	e.files, e.hasBegun = nil, false
	e.sample = sample{payloads: e.sample.payloads[:0], records: e.sample.records[:0]}
}

// State implements typed.FileEncoder.
func (e *Encoder) State() []byte { return marshalState(e.ended.root) }

// schema is a root field, and a cache of its bindings.
type schema struct {
	root *field
	// stored is the root with the types that values are converted to.
	stored *field
	tables map[*message.Table]*tableBinding
	last   *tableBinding
}

func newSchema(root *field, settings Settings) *schema {
	if settings.isForSpark() {
		return &schema{root: root, stored: root.forSpark()}
	}

	return &schema{root: root, stored: root}
}

type tableBinding struct {
	table           *message.Table
	root            binding
	isCovered       bool
	hasCheckedUnits bool
}

// maxBoundFields bounds the cache, since transforms make a table for each set of changed columns.
const maxBoundFields = 16 * maxFields

func (s *schema) bind(table *message.Table) *tableBinding {
	if s.last != nil && s.last.table == table {
		return s.last
	}

	if s.last = s.tables[table]; s.last != nil {
		return s.last
	}

	s.last = &tableBinding{table: table}
	s.last.root, s.last.isCovered = bind(s.stored, nil, tableSource(table))
	s.last.root.nameParts()
	if s.tables == nil || len(s.tables)*s.last.root.size > maxBoundFields {
		s.tables = map[*message.Table]*tableBinding{}
	}

	s.tables[table] = s.last

	return s.last
}
