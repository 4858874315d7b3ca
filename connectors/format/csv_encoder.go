package format

import (
	"bytes"
	"errors"
	"fmt"
	"hash/fnv"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format/csvjson"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// csvEncoder writes JSON objects as csv records (RFC 4180) in one pass over the
// payload. The columns come from csv.columns or from the header of an existing file. Otherwise they
// are the fields of the first record, in their order.
type csvEncoder struct {
	separator, quote byte
	// special marks the bytes that cannot simply be copied from a JSON string.
	special       [256]bool
	needsLook     [256]bool // see markFirstBytes
	flatten       bool
	flattensJSON  bool // nested: flatten is set, so it also applies to the JSON columns of tables
	version       csvVersion
	rowEnd        []byte
	customEnd     bool // rowEnd is neither LF nor CRLF
	strict        bool // on_mismatch: fail
	keepsFields   bool // refuse a record instead of dropping a field
	header        bool // a header is written
	configured    []string
	log           *slog.Logger
	warned        bool // about a field without a column
	droppedFields *connectors.DroppedFields
	dropCounters  map[string]*atomic.Int64 // counters by field

	escapesFormulas bool
	notedFormula    bool

	row    message.Row // describes the record that is being written
	cells  tableCells  // of row.Table
	tables map[*message.Table]tableCells

	columns    []string
	index      map[string]int
	parents    map[string]bool // columns with objects whose fields have columns too; usually nil
	headerDone bool
	needsQuote bool // a field of the record needs quotes, and there are none
	wroteNull  bool // a field of the record is null

	// The record that is being written: its output, the mode, and how many of its fields have a
	// column.
	output     []byte
	mode       csvMode
	matched    int
	inColumn   bool   // the object that is being scanned has a column of its own
	path       []byte // of the current object: each name with a dot after it
	values     []byte
	spans      []span
	scratch    []byte
	nameBuffer []byte
}

type csvMode uint8

const (
	// inOrder: the fields are in the order of the columns and are written at once.
	inOrder csvMode = iota
	// byName: the fields are collected first.
	byName
	// discoverColumns: the names of the fields become the columns.
	discoverColumns
)

type span struct{ from, to int }

// maxFlatten is how deep csv.nested: flatten goes. Deeper objects are written as JSON.
const maxFlatten = 32

func newCSVEncoder(cfg *CSVConfig, claim connectors.Claim) (*csvEncoder, error) {
	sep, err := cfg.SeparatorByte()
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("csv.separator: %w", err), "")
	}

	quote, err := cfg.QuoteByte()
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("csv.quote: %w", err), "")
	}

	e := &csvEncoder{
		separator: sep, quote: quote, flatten: cfg.Nested != "json", strict: cfg.OnMismatch == "fail",
		rowEnd: []byte("\n"), header: cfg.Header, configured: cfg.Columns, log: claim.Log,
		droppedFields: claim.Dropped, dropCounters: map[string]*atomic.Int64{},
		flattensJSON: cfg.Nested == "flatten", escapesFormulas: cfg.EscapeFormulas,
	}

	e.markFirstBytes()
	e.special['\\'], e.special[sep], e.special[quote] = true, true, true
	e.startFile()
	return e, nil
}

// startFile begins an empty file.
func (e *csvEncoder) startFile() {
	e.headerDone = !e.header
	e.setColumns(e.configured)
}

// continueFile continues a file that has a header.
func (e *csvEncoder) continueFile(columns []string) {
	e.headerDone = true
	e.setColumns(columns)

	// Inputs drop the spaces around names, so a field matches its column without them too.
	for i, name := range columns {
		name = strings.TrimSpace(name)
		if _, isTaken := e.index[name]; !isTaken {
			e.index[name] = i
		}
	}
}

func (e *csvEncoder) setColumns(names []string) {
	e.columns, e.spans = append(e.columns[:0], names...), make([]span, len(names))
	e.index = make(map[string]int, len(names))
	for i, n := range names {
		if _, twice := e.index[n]; !twice {
			e.index[n] = i
		}
	}

	e.parents = nil
	for _, n := range names {
		for k := range len(n) {
			if n[k] != '.' || !e.flatten {
				continue
			}

			if _, ok := e.index[n[:k]]; ok {
				if e.parents == nil {
					e.parents = map[string]bool{}
				}

				e.parents[n[:k]] = true
			}
		}
	}
}

// fingerprint identifies the columns and how they are written. It is "" while there are no columns.
func (e *csvEncoder) fingerprint() string {
	if len(e.columns) == 0 {
		return ""
	}

	h := fnv.New64a()
	h.Write([]byte{e.separator, e.quote})
	for _, c := range e.columns {
		h.Write([]byte(c))
		h.Write([]byte{0})
	}

	return fmt.Sprintf("%016x", h.Sum64())
}

// discoveredColumns returns the columns if only the first record named them.
func (e *csvEncoder) discoveredColumns() []string {
	if e.header || len(e.configured) > 0 {
		return nil
	}

	return slices.Clone(e.columns)
}

var errNeedsQuote = errors.New("a field contains the separator or a line end, which needs quotes (set csv.quote, or another csv.separator)")

var errNoFields = errors.New("the record has no fields, so there is nothing to write")

var errNotObject = errors.New("not a JSON object, whose fields csv needs")

// appendRecord writes one record, and the header before the first one. An error refuses the record
// and leaves dst as it was.
func (e *csvEncoder) appendRecord(dst, p []byte) ([]byte, error) {
	at := len(dst)
	e.needsQuote, e.wroteNull = false, false
	discovered := len(e.columns) == 0
	if discovered {
		if err := e.scanRecord(p, discoverColumns); err != nil {
			e.setColumns(nil)
			return dst, err
		}

		if len(e.columns) == 0 {
			return dst, errNoFields
		}

		e.setColumns(e.columns)
	}

	headed := e.headerDone
	e.output = dst
	if !headed {
		e.appendHeader()
		e.headerDone = true
	}

	row := len(e.output)
	var err error
	if row-at > MaxHeader {
		err = fmt.Errorf("a header with its %d fields has %d bytes, but the limit is %d", len(e.columns), row-at, MaxHeader)
	} else {
		err = e.scanRecord(p, inOrder)
	}

	switch {
	case errors.Is(err, errOrder):
		e.output = e.output[:row]
		err = e.appendByName(p)
	case err == nil && e.matched == 0:
		err = errNoFields
	case err == nil && e.strict && e.matched < len(e.columns):
		err = missingField(e.columns[e.matched])
	case err == nil:
		for range len(e.columns) - e.matched {
			e.output = append(e.output, e.separator)
		}
	}

	if err == nil && (e.needsQuote || e.quote == csvjson.NoQuote && len(e.output) == row && !e.wroteNull) {
		err = errNeedsQuote
	}

	if err == nil {
		e.endRow(row)
		dst, e.output = e.output, nil
		return dst, nil
	}

	dst, e.output = e.output[:at], nil
	if e.headerDone = headed; discovered {
		e.setColumns(nil)
	}

	return dst, err
}

func (e *csvEncoder) appendHeader() {
	at := len(e.output)
	for i, c := range e.columns {
		if i > 0 {
			e.output = append(e.output, e.separator)
		}

		e.output = e.appendName(e.output, c)
	}

	e.endRow(at)
}

// endRow ends the row that began at from. An empty row gets quotes, because readers skip blank
// lines. But as in PostgreSQL's CSV, a blank line is the only way to write a null in a single column.
func (e *csvEncoder) endRow(from int) {
	if len(e.output) == from && !e.wroteNull {
		e.output = append(e.output, e.quote, e.quote)
	}

	e.output = append(e.output, e.rowEnd...)
}

// appendByName writes a record whose fields are not in the order of the columns.
func (e *csvEncoder) appendByName(p []byte) error {
	e.values = append(e.values[:0], 0) // so only a missing field has a span of zeros
	clear(e.spans)
	if err := e.scanRecord(p, byName); err != nil {
		return err
	}

	for i, s := range e.spans {
		if e.strict && s == (span{}) {
			return missingField(e.columns[i])
		}

		if i > 0 {
			e.output = append(e.output, e.separator)
		}

		e.output = append(e.output, e.values[s.from:s.to]...)
	}

	return nil
}

func missingField(name string) error {
	return cause.InField(name, fmt.Errorf("field %q is missing (csv.on_mismatch: fail)", name))
}

// errOrder means that appendByName has to write the record.
var errOrder = errors.New("fields in another order")

func (e *csvEncoder) scanRecord(p []byte, mode csvMode) error {
	e.mode, e.matched, e.path, e.inColumn = mode, 0, e.path[:0], false
	i := jsontext.SkipSpace(p, 0)
	if i == len(p) || p[i] != '{' {
		return jsontext.HintAtParse(errNotObject, p)
	}

	i, err := e.scanObject(p, i, 1)
	if err != nil {
		return err
	}

	if i = jsontext.SkipSpace(p, i); i != len(p) {
		return problemAt(i, jsontext.TrailingBytes)
	}

	return nil
}

func problemAt(i int, p jsontext.Problem) error {
	return fmt.Errorf("not a JSON object: %v at byte %d", p, i)
}

// scanObject reads the fields of the object that begins at p[i].
func (e *csvEncoder) scanObject(p []byte, i, depth int) (int, error) {
	if i = jsontext.SkipSpace(p, i+1); i < len(p) && p[i] == '}' {
		return i + 1, nil
	}

	for {
		if i == len(p) {
			return i, problemAt(i, jsontext.UnexpectedEnd)
		}

		if p[i] != '"' {
			return i, problemAt(i, jsontext.UnexpectedByte)
		}

		end, problem := jsontext.SkipString(p, i)
		if problem != jsontext.OK {
			return end, problemAt(end, problem)
		}

		name := p[i+1 : end-1]
		if i = jsontext.SkipSpace(p, end); i == len(p) || p[i] != ':' {
			return i, problemAt(i, jsontext.UnexpectedByte)
		}

		i = jsontext.SkipSpace(p, i+1)
		if i == len(p) {
			return i, problemAt(i, jsontext.UnexpectedEnd)
		}

		if len(e.path) > 0 || bytes.IndexByte(name, '\\') >= 0 {
			e.nameBuffer = append(e.nameBuffer[:0], e.path...)
			e.nameBuffer = jsontext.AppendUnescaped(e.nameBuffer, name)
			name = e.nameBuffer
		}

		var err error
		if e.isFlattened(name, p, i, depth) {
			// name begins with e.path, whose end is restored below.
			before := len(e.path)
			e.path = append(append(e.path[:0], name...), '.')
			i, err = e.scanObject(p, i, depth+1)
			e.path = e.path[:before]
		} else {
			start := i
			if i, problem = jsontext.Skip(p, i); problem != jsontext.OK {
				return i, problemAt(i, problem)
			}

			if err = e.addField(name, p[start:i]); err == nil && e.parents != nil && p[start] == '{' && e.parents[string(name)] && depth < maxFlatten {
				before, within := e.path, e.inColumn
				e.path, e.inColumn = append(bytes.Clone(name), '.'), true
				_, err = e.scanObject(p, start, depth+1)
				e.path, e.inColumn = before, within
			}
		}

		if err != nil {
			return i, err
		}

		if i = jsontext.SkipSpace(p, i); i == len(p) {
			return i, problemAt(i, jsontext.UnexpectedEnd)
		}

		switch p[i] {
		case '}':
			return i + 1, nil
		case ',':
			i = jsontext.SkipSpace(p, i+1)
		default:
			return i, problemAt(i, jsontext.UnexpectedByte)
		}
	}
}

// isFlattened reports whether the value at p[i] is an object whose fields are columns. An object
// with its own column is written as JSON. It has one if an earlier record had another value there.
func (e *csvEncoder) isFlattened(name, p []byte, i, depth int) bool {
	if !e.flatten || p[i] != '{' || depth == maxFlatten {
		return false
	}

	if _, own := e.index[string(name)]; own {
		return false
	}

	if _, isJSON := e.jsonColumn(name); isJSON && e.mode == discoverColumns && !e.flattensJSON {
		return false
	}

	i = jsontext.SkipSpace(p, i+1)
	return i == len(p) || p[i] != '}' // {} has no fields: it is a value
}

// addField handles the value of one field.
func (e *csvEncoder) addField(name, v []byte) error {
	switch e.mode {
	case inOrder:
		if e.matched == len(e.columns) || string(name) != e.columns[e.matched] {
			return errOrder
		}

		if e.matched > 0 {
			e.output = append(e.output, e.separator)
		}

		e.matched++
		e.output = e.appendValue(e.output, name, v)
	case byName:
		i, ok := e.index[string(name)]
		if !ok {
			return e.dropField(name, v)
		}

		e.matched++
		from := len(e.values)
		e.values = e.appendValue(e.values, name, v)
		if e.collides(name, e.spans[i], e.values[from:]) {
			return cause.InField(string(name), fmt.Errorf("two fields would both become the column %q (rename one, or set csv.nested: json)", name))
		}

		e.spans[i] = span{from, len(e.values)} // if a name is repeated, the last field wins
	case discoverColumns:
		if _, twice := e.index[string(name)]; !twice {
			e.index[string(name)] = len(e.columns)
			e.columns = append(e.columns, string(name))
		}
	}

	return nil
}

// collides reports whether flattening has given a column two different values, as in {"a.b": 1, "a": {"b": 2}}.
func (e *csvEncoder) collides(name []byte, earlier span, cell []byte) bool {
	return earlier != span{} && e.flatten && e.version == csvCurrent && bytes.IndexByte(name, '.') >= 0 &&
		!bytes.Equal(e.values[earlier.from:earlier.to], cell)
}

// emptyObject reports whether v is an empty object, which needs no column.
func (e *csvEncoder) emptyObject(v []byte) bool {
	return e.flatten && v[0] == '{' && v[jsontext.SkipSpace(v, 1)] == '}'
}

// maxDropCounters is the maximum number of counters that an encoder caches.
const maxDropCounters = 1000

// dropField decides about a field without a column.
func (e *csvEncoder) dropField(name, v []byte) error {
	switch {
	case e.inColumn, e.emptyObject(v):
		return nil
	case e.strict && len(e.configured) == 0: // csv.columns leaves out other fields on purpose
		return cause.Blame(cause.Setup, cause.InField(string(name), fmt.Errorf("field %q has no column in the file (csv.on_mismatch: fail)", name)))
	case e.keepsFields && len(e.configured) == 0:
		return cause.Blame(cause.Setup, cause.InField(string(name), fmt.Errorf("field %q has no column in the file (move the file away and set csv.columns, or use format: normal)", name)))
	}

	dropped := e.dropCounters[string(name)]
	if dropped == nil {
		dropped = e.droppedFields.CounterAt(connectors.DropSite{
			Object: "file", Hint: "list the columns that you want in `csv.columns`, and write to a new file",
			IsIntended: len(e.configured) > 0 && !slices.Contains(e.configured, string(name)),
		}, string(name))
		if len(e.dropCounters) < maxDropCounters {
			e.dropCounters[string(name)] = dropped
		}
	}

	dropped.Add(1)
	if !e.warned {
		e.warned = true
		if e.log != nil {
			e.log.Warn("dropped a field of a record, because the file has no column for it (reported once)", "field", string(name))
		}
	}

	return nil
}

// appendString appends the content of a JSON string. It resolves escapes and doubles quotes in one
// pass.
func (e *csvEncoder) appendString(dst, s []byte) []byte {
	i := 0
	for i < len(s) && !e.special[s[i]] {
		i++
	}

	if i == len(s) {
		return append(dst, s...)
	}

	at, need := len(dst), false
	dst = append(dst, e.quote)
	start := 0
	for ; i < len(s); i++ {
		switch c := s[i]; {
		case !e.special[c]:
		case c == '\\':
			dst = append(dst, s[start:i]...)
			if x := s[i+1]; x != 'u' {
				if c := unescapeByte(x); c == e.quote {
					need = true
					dst = append(dst, c, c)
				} else {
					need = need || c == '\n' || c == '\r' || c == e.separator
					dst = append(dst, c)
				}

				i++
				start = i + 1
				continue
			}

			n := 6
			if isSurrogate(s[i+2:], '8', 'b') && i+12 <= len(s) && s[i+6] == '\\' && s[i+7] == 'u' && isSurrogate(s[i+8:], 'c', 'f') {
				n = 12 // two halves of one character
			}

			e.scratch = jsontext.AppendUnescaped(e.scratch[:0], s[i:i+n])
			for _, c := range e.scratch {
				need = need || e.special[c] && c != '\\' || c == '\n' || c == '\r'
				if dst = append(dst, c); c == e.quote {
					dst = append(dst, c)
				}
			}

			i += n - 1
			start = i + 1
		default: // the separator, or a quote that JSON doesn't escape
			need = true
			dst = append(dst, s[start:i+1]...)
			if start = i + 1; c == e.quote {
				dst = append(dst, c)
			}
		}
	}

	dst = append(dst, s[start:]...)
	e.needsQuote = e.needsQuote || need && e.quote == csvjson.NoQuote
	if need {
		return append(dst, e.quote)
	}

	copy(dst[at:], dst[at+1:])
	return dst[:len(dst)-1]
}

// unescapeByte returns the character of a one-letter escape.
func unescapeByte(x byte) byte {
	switch x {
	case 'n':
		return '\n'
	case 'r':
		return '\r'
	case 't':
		return '\t'
	case 'b':
		return '\b'
	case 'f':
		return '\f'
	}

	return x
}

// isSurrogate reports whether hex digits begin with d and a digit from low to high.
func isSurrogate(s []byte, low, high byte) bool {
	return s[0]|0x20 == 'd' && s[1]|0x20 >= low|0x20 && s[1]|0x20 <= high
}

// quotesBlanks reports whether quotes protect empty texts and spaces.
func (e *csvEncoder) quotesBlanks() bool {
	return e.version == csvCurrent && e.quote != csvjson.NoQuote
}

// appendField appends a field, in quotes if it needs them.
func (e *csvEncoder) appendField(dst, s []byte) []byte {
	if bytes.HasPrefix(s, BOM) || e.customEnd && overlapsDelimiter(s, e.rowEnd) {
		return e.appendQuoted(dst, s)
	}

	for _, c := range s {
		if c == e.separator || c == e.quote || c == '\n' || c == '\r' {
			return e.appendQuoted(dst, s)
		}
	}

	return append(dst, s...)
}

func (e *csvEncoder) appendQuoted(dst, s []byte) []byte {
	e.needsQuote = e.needsQuote || e.quote == csvjson.NoQuote
	dst = append(dst, e.quote)
	start := 0
	for i, c := range s {
		if c == e.quote {
			dst = append(append(dst, s[start:i+1]...), c)
			start = i + 1
		}
	}

	return append(append(dst, s[start:]...), e.quote)
}
