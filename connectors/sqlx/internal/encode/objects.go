package encode

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/tx"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// objectEncoder writes JSON objects as rows of a target. It uses COPY's binary format if it
// can represent the whole row exactly, and the text format otherwise. Since messages of a
// route are similar, it first looks for a field at its position in the previous object.
type objectEncoder struct {
	values
	target *Target
	// countDropped returns the counter of a field that has no column.
	countDropped func(name string) *atomic.Int64

	// skipsNulls means that a null needs no column, since a later value adds it.
	skipsNulls bool
	// isEmptyCellNull also applies to text columns, as in Parquet.
	isEmptyCellNull bool

	// edits says how to apply messages. It is nil without a key, and for dead letters.
	edits  *changes.Reader
	guards Cache[*message.Table, *encodedGuard]

	// row describes the present message, and sources has the columns of its table.
	row          message.Row
	sources      *sourceColumns
	knownSources map[*message.Table]*sourceColumns

	found        []valueRange // by column; zero if the field is missing
	similar      []similarField
	layout       []fieldTarget
	ignored      map[string]fieldTarget // fields that have no column of exactly their name
	uncached     fieldTarget            // for a name that isn't cached
	extra        []byte                 // the object for the extra column
	unmatched    []byte                 // first field without a column (on_mismatch: fail)
	dropped      []*atomic.Int64        // counters of the fields without a column
	hasColumn    bool                   // a field has a column
	written      []byte                 // scratch for Change.Columns
	textRowsLeft int                    // rows to write as text without trying the binary format
}

// valueRange is the position of a value in the payload.
type valueRange struct{ from, to int }

// similarField is a field whose name differs from that of a column in letter case or spaces.
type similarField struct {
	name   []byte // as JSON
	value  valueRange
	column int // -1 if another field has taken it
}

// fieldTarget says where to write fields with a name.
type fieldTarget struct {
	quoted string // the name as JSON
	column int    // -1: no column, or the extra column
	// isSimilar means that the name is not exactly that of the column.
	isSimilar bool
	// dropped counts the dropped fields.
	dropped *atomic.Int64
}

var errNoColumns = errors.New("no field of the payload has a column")

// NewRowEncoder returns the encoder of a transaction with columns: auto. edits is nil if each message is a new row.
func NewRowEncoder(x *Target, cfg *config.Endpoint, claim *connectors.Claim, warnings *Warnings, edits *changes.Reader) tx.Encoder {
	e := newObjectEncoder(x, func(name string) *atomic.Int64 {
		if slices.Contains(x.Table.Generated, name) {
			return claim.Dropped.CounterAt(connectors.DropSite{IsIntended: true}, name)
		}

		return warnings.dropped.Counter(claim, x.Table.Name, name, "add the column, or set on_schema_change: evolve or extra_column")
	})
	claim.NoteColumns(x.Table.Name, x.names.Has)
	e.Configure(cfg, claim.Rounded)
	e.reportAmbiguous = func(column, problem string) { warnings.logAmbiguous(claim.Log, column, problem) }
	e.skipsNulls, e.isEmptyCellNull = cfg.FitsTable(), cfg.InfersTypes()
	if !cfg.FitsTable() && claim.Leg != connectors.LegDeadLetters {
		e.fixedTable = cfg
	}

	if cfg.Dialect() != dialect.Postgres {
		e.copy, e.literals = false, cfg.Dialect().Literals()
	}

	if edits != nil {
		e.edits = edits.Clone()
	}

	return e
}

func newObjectEncoder(x *Target, drop func(string) *atomic.Int64) *objectEncoder {
	return &objectEncoder{
		values: values{copy: true}, target: x, countDropped: drop,
		found: make([]valueRange, len(x.Columns)), ignored: map[string]fieldTarget{},
	}
}

func (e *objectEncoder) AppendRow(dst []byte, batch *message.Batch, i int) ([]byte, RowKind, error) {
	dst, kind, err := e.encodeRow(dst, batch, i)
	e.converter.Rounded.End(err)

	return dst, kind, err
}

func (e *objectEncoder) encodeRow(dst []byte, batch *message.Batch, i int) ([]byte, RowKind, error) {
	e.useRow(batch.Row(i))
	if e.edits != nil {
		return e.appendEdit(dst, batch, i)
	}

	return e.appendObject(dst, batch.Payload(i))
}

// appendObject appends the row of one payload. After an error, it returns dst unchanged.
func (e *objectEncoder) appendObject(dst, payload []byte) ([]byte, RowKind, error) {
	if err := e.readObject(payload); err != nil {
		return dst, 0, err
	}

	if err := e.checkFields(payload); err != nil {
		return dst, 0, err
	}

	return e.appendFound(dst, payload)
}

// readObject finds the fields of a payload.
func (e *objectEncoder) readObject(payload []byte) error {
	if e.findUsualFields(payload) {
		return nil
	}

	if err := checkJSON(payload); err != nil {
		return err
	}

	if !e.findFields(payload) {
		return jsontext.HintAtParse(errNoObject, payload)
	}

	if len(e.similar) > 0 {
		return e.matchSimilar(payload)
	}

	return nil
}

// checkFields checks that the found fields make a row, and counts those that are dropped.
func (e *objectEncoder) checkFields(payload []byte) error {
	target := e.target
	if !e.hasColumn && (e.unmatched != nil || len(e.dropped) > 0) {
		return changes.NoColumnErrorFrom(e.row.Table, namesOfFields(payload), target.allNames())
	}

	if e.unmatched != nil {
		hint := remedy.ColumnMissing(", or set on_schema_change: evolve or extra_column")
		return cause.Blame(cause.Setup, fmt.Errorf("field %s has no column in table %s (%s)", e.unmatched, target.Table.Name, hint))
	}

	if k := e.missingKey(payload); k >= 0 {
		return fmt.Errorf("key %q is missing", target.Columns[k].Name)
	}

	if target.Version >= 0 {
		if err := e.checkVersion(payload); err != nil {
			return err
		}
	}

	for _, counter := range e.dropped {
		counter.Add(1)
	}

	if len(e.extra) > 0 {
		e.extra = append(e.extra, '}')
		e.found[target.extra] = valueRange{0, len(payload)} // mark it as present
	}

	if target.Deleted >= 0 {
		e.found[target.Deleted] = valueRange{0, len(payload)}
	}

	for _, c := range target.identities {
		if e.isNull(payload, c) {
			e.found[c] = valueRange{} // the server chooses the value
		}
	}

	return nil
}

func namesOfFields(object []byte) (names []string) {
	for members, _ := jsontext.NewMembers(object); members.Next(); {
		names = append(names, string(appendUnescaped(nil, members.Name)))
	}

	return names
}

// missingKey returns a column of the key that has no value, or -1.
func (e *objectEncoder) missingKey(payload []byte) int {
	for _, k := range e.target.Key {
		if e.isNull(payload, k) {
			return k
		}
	}

	return -1
}

// isNull reports whether a column gets NULL from the found fields.
func (e *objectEncoder) isNull(payload []byte, c int) bool {
	switch at := e.found[c]; {
	case at.to == 0:
		return true
	case payload[at.from] == 'n':
		return !e.valueOf(payload, c).isJSONNull
	case payload[at.from] == '"' && len(bytes.TrimSpace(payload[at.from+1:at.to-1])) == 0:
		from := e.valueOf(payload, c).from
		return from != nil && from.Spelling == message.SpellingCell && !e.target.Columns[c].Type.IsText() && !e.target.Columns[c].Type.Is(message.TypeEnum)
	}

	return false
}

// valueOf returns the found value of a column.
func (e *objectEncoder) valueOf(payload []byte, c int) fieldValue {
	switch c {
	case e.target.extra:
		return fieldValue{raw: e.extra}
	case e.target.Deleted:
		return fieldValue{raw: e.target.MarkValue(false)}
	}

	value := fieldValue{raw: payload[e.found[c].from:e.found[c].to]}
	if e.sources != nil {
		e.describe(&value, c)
	}

	if e.isEmptyCellNull && value.isEmptyCell() && !e.target.Columns[c].IsRequired && !e.target.Columns[c].Type.Field.IsKey {
		value.raw = nil
	}

	return value
}

// appendFound appends the row of the found fields. After an error, it returns dst unchanged.
func (e *objectEncoder) appendFound(dst, payload []byte) ([]byte, RowKind, error) {
	target := e.target
	var kind RowKind
	for n, c := range target.defaults {
		if e.found[c].to == 0 {
			kind |= 1 << n
		}
	}

	if len(target.defaults) == len(target.Columns) && kind == 1<<len(target.Columns)-1 {
		return dst, 0, errNoColumns
	}

	if target.Key != nil && (kind|TextRow == ChangeRow || e.needsTwoSteps(payload)) {
		return e.appendUpsert(dst, payload, kind)
	}

	if target.Codecs != nil && e.textRowsLeft == 0 {
		out, ok, err := e.appendBinary(dst, payload)
		if ok || err != nil {
			return out, kind, err
		}

		e.textRowsLeft = rowsAsText
		e.converter.Rounded.Truncate(0)
	}

	if e.textRowsLeft > 0 {
		e.textRowsLeft--
	}

	out, err := e.appendText(dst, payload)
	return out, kind | TextRow, err
}

// rowsAsText is how many rows are written as text after one that needs it. The next rows are
// probably similar, and each change of the format needs another COPY.
const rowsAsText = 4096

// appendBinary appends a row in COPY's binary format. ok is false if it has to be sent as text.
func (e *objectEncoder) appendBinary(dst, payload []byte) (out []byte, ok bool, err error) {
	start, target := len(dst), e.target
	dst = append(dst, 0, 0) // number of fields, set below
	count, next := uint16(0), 0
	for c := range target.Columns {
		if next < len(target.defaults) && target.defaults[next] == c {
			next++
			if e.found[c].to == 0 {
				continue
			}
		}

		count++
		if dst, ok, err = e.appendBinaryField(dst, e.valueOf(payload, c), &target.Columns[c].Type, target.Codecs[c]); err != nil {
			return dst[:start], false, target.fieldError(c, err)
		} else if !ok {
			return dst[:start], false, nil
		}
	}

	binary.BigEndian.PutUint16(dst[start:], count)
	return dst, true, nil
}

// appendText appends a row in COPY's text format, or as literals in parentheses, from the
// fields found in payload. After an error, it returns dst unchanged.
func (e *objectEncoder) appendText(dst, payload []byte) ([]byte, error) {
	start, target := len(dst), e.target
	separator := byte('\t')
	if e.literals != 0 {
		dst, separator = append(dst, '('), ','
	}

	next := 0 // in defaults
	for c := range target.Columns {
		if next < len(target.defaults) && target.defaults[next] == c {
			next++
			if e.found[c].to == 0 {
				continue
			}
		}

		var err error
		if dst, err = e.appendField(dst, e.valueOf(payload, c), &target.Columns[c].Type); err != nil {
			return dst[:start], target.fieldError(c, err)
		}

		dst = append(dst, separator)
	}

	if e.literals != 0 {
		dst[len(dst)-1] = ')'
		return append(dst, ','), nil
	}

	dst[len(dst)-1] = '\n'
	return dst, nil
}

// findUsualFields checks an object and finds its fields in one pass, if they are the columns of the
// previous object, in the same order. For all other payloads it returns false.
func (e *objectEncoder) findUsualFields(p []byte) bool {
	e.forgetFields()
	i := 0
	for n := range e.layout {
		at := &e.layout[n]
		value, ok := checkMember(p, i, at.quoted)
		if !ok || at.column < 0 || at.isSimilar {
			return false
		}

		if e.found[at.column], i = value, value.to; endsObject(p, i) {
			e.hasColumn = true
			return true
		}
	}

	return false
}

func (e *objectEncoder) forgetFields() {
	clear(e.found)
	e.extra, e.unmatched, e.similar, e.dropped, e.hasColumn = e.extra[:0], nil, e.similar[:0], e.dropped[:0], false
}

// findFields finds the fields of an object. p must be valid JSON. It returns false for other
// JSON values. If a name is repeated, the last one counts.
func (e *objectEncoder) findFields(p []byte) bool {
	e.forgetFields()
	i := skipSpace(p, 0)
	if p[i] != '{' {
		return false
	}

	i = skipSpace(p, i+1)
	for n := 0; p[i] != '}'; n++ {
		if p[i] == ',' {
			i = skipSpace(p, i+1)
		}

		from := i
		var at *fieldTarget
		if n < len(e.layout) && hasPrefix(p[i:], e.layout[n].quoted) {
			at = &e.layout[n]
			i += len(at.quoted)
		} else {
			i = stringEnd(p, i)
			at = e.findField(n, p[from:i])
		}

		name := p[from:i]
		i = skipSpace(p, i)   // the colon
		i = skipSpace(p, i+1) // the value
		end := valueEnd(p, i)
		switch {
		case at.isSimilar:
			e.similar = append(e.similar, similarField{name: name, value: valueRange{i, end}, column: at.column})
		case at.column >= 0:
			e.found[at.column], e.hasColumn = valueRange{i, end}, true
		default:
			e.setAside(name, p[i:end], at)
		}

		i = skipSpace(p, end)
	}

	return true
}

// setAside handles a field without a column.
func (e *objectEncoder) setAside(name, value []byte, at *fieldTarget) {
	switch {
	case e.skipsNulls && value[0] == 'n' && e.target.extra < 0:
	case e.target.extra >= 0:
		e.extra = append(append(append(append(e.extra, extraSeparator(e.extra)), name...), ':'), value...)
	case !e.target.strict:
		if at.dropped == nil {
			at.dropped = e.countDropped(string(appendUnescaped(nil, name[1:len(name)-1])))
		}

		e.dropped = append(e.dropped, at.dropped)
	case e.unmatched == nil:
		e.unmatched = name
	}
}

// matchSimilar gives fields the columns with a similar name, unless another field has exactly that name.
func (e *objectEncoder) matchSimilar(payload []byte) error {
	for n := range e.similar {
		if field := &e.similar[n]; e.found[field.column].to != 0 {
			field.column = -1
			e.text = appendUnescaped(e.text[:0], field.name[1:len(field.name)-1])
			e.setAside(field.name, payload[field.value.from:field.value.to], e.ignoredField(string(e.text)))
		}
	}

	for n, field := range e.similar {
		if field.column < 0 {
			continue
		}

		if e.found[field.column].to != 0 {
			for _, other := range e.similar[:n] {
				if other.column == field.column && !bytes.Equal(other.name, field.name) {
					return fmt.Errorf("fields %s and %s both match column %q (rename one of them)", other.name, field.name, e.target.Columns[field.column].Name)
				}
			}
		}

		e.found[field.column], e.hasColumn = field.value, true
	}

	return nil
}

func extraSeparator(rest []byte) byte {
	if len(rest) == 0 {
		return '{'
	}

	return ','
}

func hasPrefix(p []byte, s string) bool { return len(p) >= len(s) && string(p[:len(s)]) == s }

// maxIgnoredNames bounds the memory for names without a column, since the input controls
// them.
const maxIgnoredNames = 1000

// findField returns the target of a name that isn't at its previous position, and caches it.
func (e *objectEncoder) findField(n int, quoted []byte) *fieldTarget {
	name := quoted[1 : len(quoted)-1]
	if bytes.IndexByte(name, '\\') >= 0 {
		// This is rare, so don't cache it.
		e.text = appendUnescaped(e.text[:0], name)
		return e.matchName(string(e.text))
	}

	var at fieldTarget
	if c, ok := e.target.index[string(name)]; ok {
		at = e.target.fieldTargets[c]
	} else if at, ok = e.ignored[string(name)]; !ok {
		at = *e.matchName(string(name))
		if len(e.ignored) == maxIgnoredNames {
			return &e.uncached
		}

		at.quoted = string(quoted)
		e.ignored[string(name)] = at
	}

	if n < len(e.layout) {
		e.layout[n] = at
	} else if n == len(e.layout) {
		e.layout = append(e.layout, at)
	} else {
		e.uncached = at
		return &e.uncached
	}

	return &e.layout[n]
}

// matchName returns the target of a field. It is valid until the next call.
func (e *objectEncoder) matchName(name string) *fieldTarget {
	c, isExact := e.target.findColumn(name)
	if c < 0 {
		return e.ignoredField(name)
	}

	e.uncached = fieldTarget{column: c, isSimilar: !isExact}
	return &e.uncached
}

// ignoredField returns the target of a field without a column. It is valid until the next call.
func (e *objectEncoder) ignoredField(name string) *fieldTarget {
	e.uncached = fieldTarget{column: -1}
	if e.target.extra < 0 && !e.target.strict && !e.skipsNulls {
		e.uncached.dropped = e.countDropped(name)
	}

	return &e.uncached
}
